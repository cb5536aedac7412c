package store

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Appended records are read back. Signatures are not verified when the file is read, so the checksums and the framing
// must detect a change to any byte.
func TestAdmissionsLog(t *testing.T) {
	d := foundedDir(t)
	genesis, chain, _, err := d.Membership()
	testutil.NoError(t, err)
	if got := testutil.Must(d.Admissions(genesis)); !got.Rewrite {
		t.Error("Rewrite = false for a missing file, want true")
	}
	want := records.AdmissionLog{Since: 5, Records: []records.Admission{{Chain: chain, Seen: 1}, {Chain: chain, Seen: 2, Witnessed: true}}}
	// The first save creates the file with one record, and the second appends the other.
	for _, l := range []records.AdmissionLog{{Since: 5, Records: want.Records[:1], Rewrite: true}, {Records: want.Records[1:]}} {
		testutil.NoError(t, d.Save(gossip.Save{Admissions: l}))
	}
	if got := testutil.Must(d.Admissions(genesis)); !reflect.DeepEqual(got, want) {
		t.Fatalf("Admissions = %+v, want %+v", got, want)
	}
	file := filepath.Join(d.Path(), AdmissionsFile)
	whole := testutil.Must(os.ReadFile(file))
	// Flip a bit in each byte. Only the first record can precede the damage and still be returned.
	for i := range whole {
		damaged := bytes.Clone(whole)
		damaged[i] ^= 1
		testutil.NoError(t, os.WriteFile(file, damaged, 0o600))
		got, err := d.Admissions(genesis)
		if err == nil || !got.Rewrite || len(got.Records) > 0 && !reflect.DeepEqual(got.Records, want.Records[:1]) {
			t.Fatalf("with byte %d changed: got error %v and %+v, want an error, Rewrite and only intact records", i, err, got)
		}
	}
}
