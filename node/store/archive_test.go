package store

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

func TestArchive(t *testing.T) {
	d := populatedDir(t)
	identity, founder, before := testutil.Must(d.Identity()), testutil.Must(d.Founder()), testutil.Must(d.Load())
	made := testutil.Must(d.Archive(now))
	copied, key := filepath.Join(d.Path(), "archive-1800000000.db"), filepath.Join(d.Path(), "founder-1800000000.key")
	if !slices.Equal(made, []string{copied, key}) {
		t.Errorf("%q", made)
	}
	if got := testutil.Must(ReadKey(key)); got.ID() != founder.ID() {
		t.Error("the archived founder key is another")
	}
	if got, want := listFiles(t, d.Path()), []string{AdmissionsFile, "archive-1800000000.db", "founder-1800000000.key", ConfigFile, IdentityFile, StateFile}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	if _, _, ok, err := d.Membership(); ok || err != nil {
		t.Errorf("%v, %v", ok, err)
	}
	if after := testutil.Must(d.Load()); !reflect.DeepEqual(after, gossip.Saved{Own: before.Own}) {
		t.Errorf("%+v", after)
	}
	if a, b, err := d.Ports(); a != 7401 || b != 7402 || err != nil {
		t.Errorf("%d, %d, %v", a, b, err)
	}
	if again := testutil.Must(d.EnsureIdentity(rand.Reader)); again.ID() != identity.ID() {
		t.Error("the identity changed")
	}
	expectError(t, d.Save(gossip.Save{Own: &gossip.Own{Sequence: 1, Incarnation: 9, Epoch: 99, MinEpoch: 9}}), "save state: this node's member record sequence cannot decrease: got 1, previously saved 11")

	// The copy is a whole state: put into a folder with the identity, it is the old member.
	old := t.TempDir()
	testutil.NoError(t, os.WriteFile(filepath.Join(old, StateFile), testutil.Must(os.ReadFile(copied)), 0o600))
	testutil.NoError(t, os.WriteFile(filepath.Join(old, IdentityFile), testutil.Must(os.ReadFile(filepath.Join(d.Path(), IdentityFile))), 0o600))
	if got := testutil.Must(openDir(t, old).Load()); !reflect.DeepEqual(got, before) {
		t.Errorf("\ngot  %+v\nwant %+v", got, before)
	}

	// The folder can found or join again, and leave again, in the same second but under other names.
	again := func(identity, founder *pki.Identity) (Founding, error) {
		f, err := newFounding(identity, founder)
		f.Save.Own = nil
		return f, err
	}
	testutil.NoError(t, d.Init(rand.Reader, nil, again))
	for _, file := range testutil.Must(d.Archive(now)) {
		if slices.Contains(made, file) {
			t.Errorf("%s was overwritten", file)
		}
	}
}

func TestArchiveWithoutFounderKey(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, os.Remove(filepath.Join(d.Path(), FounderFile)))
	if made := testutil.Must(d.Archive(now)); len(made) != 1 {
		t.Errorf("%q", made)
	}
	testutil.NoError(t, d.Close())
	openDir(t, d.Path())
}
