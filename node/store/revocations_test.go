package store

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Every kind of record has a file that backups include. A kind without a file would silently be lost in a restart.
func TestEveryRecordKindIsStored(t *testing.T) {
	files := map[gossip.RecordKind]string{gossip.Nominations: StateFile, gossip.Broadcasts: HeardFile} // a backup needs only the IDs of broadcasts
	for _, f := range tableFiles {
		files[f.kind] = f.name
	}
	for kind := range gossip.NumRecordKinds {
		if backupLimits[files[kind]] == 0 {
			t.Errorf("kind %d has no file in a backup", kind)
		}
	}
}

// The revocation file is truncated at every length. Exactly the complete records are read, and a cut anywhere but between
// records is reported as damage. An empty file is damaged too.
func TestTruncatedRevocationFile(t *testing.T) {
	testenv.Long(t)
	d := foundedDir(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	want := newRevocations(d, 3)
	testutil.NoError(t, d.Save(revocationSave(want)))
	file := filepath.Join(d.Path(), RevocationsFile)
	whole := testutil.Must(os.ReadFile(file))
	// Remove the second copy, which would otherwise be read instead.
	testutil.NoError(t, d.root.Remove(revocationsFile.secondCopy().name))
	for n := range len(whole) + 1 {
		testutil.NoError(t, os.WriteFile(file, whole[:n], 0o600))
		got, err := d.Revocations(genesis)
		if len(got) > 0 && !reflect.DeepEqual(got, want[:len(got)]) || n == len(whole) && len(got) != len(want) {
			t.Fatalf("truncated to %d bytes: got %+v, want a prefix of the saved records", n, got)
		}
		// All records have the same size, so a cut between two leaves the header and a multiple of that size.
		betweenRecords := n >= len(revocationsFile.header) && (n-len(revocationsFile.header))%((len(whole)-len(revocationsFile.header))/len(want)) == 0
		if betweenRecords != (err == nil) || err != nil && !strings.HasPrefix(err.Error(), "rulings.db is damaged after ") {
			t.Fatalf("truncated to %d bytes: got error %v, want a damage error unless the cut is between records", n, err)
		}
	}
}

func TestFullRevocationTableRoundTrip(t *testing.T) {
	d := foundedDir(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	testutil.NoError(t, d.Save(revocationSave(newRevocations(d, records.MaxRevocations))))
	if got, err := d.Revocations(genesis); err != nil || len(got) != records.MaxRevocations {
		t.Errorf("got %d records, %v; want %d", len(got), err, records.MaxRevocations)
	}
}
