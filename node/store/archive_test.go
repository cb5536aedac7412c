package store

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Archive moves the state and the founder key aside. The directory keeps its identity, counters and ports.
func TestArchive(t *testing.T) {
	d := populatedDir(t)
	identity, founder, before := testutil.Must(d.Identity()), testutil.Must(d.Founder()), testutil.Must(d.Load())
	created := testutil.Must(d.Archive(now))
	stateCopy, founderCopy := filepath.Join(d.Path(), "archive-1800000000.db"), filepath.Join(d.Path(), "founder-1800000000.key")
	if !slices.Equal(created, []string{stateCopy, founderCopy}) {
		t.Errorf("Archive = %q, want %q and %q", created, stateCopy, founderCopy)
	}
	if got := testutil.Must(ReadKey(founderCopy)); got.ID() != founder.ID() {
		t.Error("the archived founder key differs from the original")
	}
	if got, want := listFiles(t, d.Path()), []string{AdmissionsFile, "archive-1800000000.db", "founder-1800000000.key", ConfigFile, IdentityFile, StateFile}; !slices.Equal(got, want) {
		t.Errorf("got files %q, want %q", got, want)
	}
	if _, _, ok, err := d.Membership(); ok || err != nil {
		t.Errorf("Membership after Archive: got ok = %v, %v; want false, nil", ok, err)
	}
	if after := testutil.Must(d.Load()); !reflect.DeepEqual(after, gossip.Saved{Own: before.Own}) {
		t.Errorf("Load after Archive = %+v, want only the node's own counters", after)
	}
	// These are the ports that populatedDir saved.
	if a, b, err := d.Ports(); a != 7401 || b != 7402 || err != nil {
		t.Errorf("Ports after Archive = %d, %d, %v; want 7401, 7402", a, b, err)
	}
	if again := testutil.Must(d.EnsureIdentity(rand.Reader)); again.ID() != identity.ID() {
		t.Error("the identity changed")
	}
	// The counters still cannot decrease. populatedDir saved sequence number 11.
	expectError(t, d.Save(gossip.Save{Own: &gossip.Own{Sequence: 1, Incarnation: 9, Epoch: 99, MinEpoch: 9}}), "save state: this node's member record sequence cannot decrease: got 1, previously saved 11")

	// The archive is a complete state file. Together with the identity, it restores the old member.
	old := t.TempDir()
	testutil.NoError(t, os.WriteFile(filepath.Join(old, StateFile), testutil.Must(os.ReadFile(stateCopy)), 0o600))
	testutil.NoError(t, os.WriteFile(filepath.Join(old, IdentityFile), testutil.Must(os.ReadFile(filepath.Join(d.Path(), IdentityFile))), 0o600))
	if got := testutil.Must(openDir(t, old).Load()); !reflect.DeepEqual(got, before) {
		t.Errorf("\ngot  %+v\nwant %+v", got, before)
	}

	// The directory can create a network and archive it again within the same second, under new file names.
	again := func(identity, founder *pki.Identity) (Founding, error) {
		f, err := newFounding(identity, founder)
		f.Save.Own = nil // the counters of newFounding are lower than the stored ones
		return f, err
	}
	testutil.NoError(t, d.Init(rand.Reader, nil, again))
	for _, file := range testutil.Must(d.Archive(now)) {
		if slices.Contains(created, file) {
			t.Errorf("%s was overwritten", file)
		}
	}
}

// A member without the founder key archives only its state, and its directory can be opened again.
func TestArchiveWithoutFounderKey(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, os.Remove(filepath.Join(d.Path(), FounderFile)))
	if made := testutil.Must(d.Archive(now)); len(made) != 1 {
		t.Errorf("Archive = %q, want only the state file", made)
	}
	testutil.NoError(t, d.Close())
	openDir(t, d.Path())
}
