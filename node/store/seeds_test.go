package store

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// What leads back to a network is read as it was written, for that network alone. Whatever else stands in the file, the node starts without it.
func TestSeeds(t *testing.T) {
	d, ours, other := openDir(t, t.TempDir()), pki.NetworkID{1}, pki.NetworkID{2}
	file := filepath.Join(d.Path(), SeedsFile)
	if got := d.Seeds(ours); got != nil {
		t.Errorf("a new folder has %v", got)
	}
	seeds := []gossip.Seed{{Address: "mesh.example:7401"}, {Address: "[fd00::1]:7402", Register: true}}
	for range 2 { // it is replaced
		testutil.NoError(t, d.SaveSeeds(ours, seeds))
	}
	if got := d.Seeds(ours); !reflect.DeepEqual(got, seeds) {
		t.Errorf("got %v", got)
	}
	if got := d.Seeds(other); got != nil {
		t.Errorf("another network has %v", got)
	}
	whole := string(testutil.Must(os.ReadFile(file)))
	for name, text := range map[string]string{
		"empty": "", "garbage": strings.Repeat("\x00\xff\n", 1000), "one line": strings.Repeat("a", 10*maxSeedsFile), "no network": "service a.example:1\n",
		"cut short": whole[:len(whole)/2], "wrong lines": "network " + ours.String() + "\nservice nowhere\nservice\nregister a.example:x\nlater a.example:1\n",
	} {
		testutil.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		if got := d.Seeds(ours); len(got) != 0 {
			t.Errorf("%s: %v", name, got)
		}
	}
	testutil.NoError(t, os.WriteFile(file, []byte("network "+ours.String()+"\n"+strings.Repeat("service a.example:1\n", 1000)), 0o600))
	if got := d.Seeds(ours); len(got) != gossip.MaxSeeds {
		t.Errorf("%d of 1000 are read", len(got))
	}
	testutil.NoError(t, os.Remove(file))
	testutil.NoError(t, os.Mkdir(file, 0o700))
	if got := d.Seeds(ours); got != nil || d.SaveSeeds(ours, seeds) == nil {
		t.Errorf("a folder in its place: %v", got)
	}
}

// Who leaves a network puts the ways back aside with the rest.
func TestArchivedSeeds(t *testing.T) {
	d := populatedDir(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	testutil.NoError(t, d.SaveSeeds(genesis.Network(), []gossip.Seed{{Address: "mesh.example:7401"}}))
	made := testutil.Must(d.Archive(now))
	aside := filepath.Join(d.Path(), "seeds-1800000000")
	if len(made) != 3 || made[2] != aside || !strings.Contains(string(testutil.Must(os.ReadFile(aside))), "mesh.example:7401") {
		t.Errorf("%v", made)
	}
	if got := d.Seeds(genesis.Network()); got != nil {
		t.Errorf("%v is left", got)
	}
}
