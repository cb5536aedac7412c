package store

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Saved seeds are read back only for the same network. Invalid content is ignored, so that the node can still start.
func TestSeeds(t *testing.T) {
	d, ours, other := openDir(t, t.TempDir()), pki.NetworkID{1}, pki.NetworkID{2}
	file := filepath.Join(d.Path(), SeedsFile)
	if got := d.Seeds(ours); got != nil {
		t.Errorf("Seeds of a new directory = %v, want none", got)
	}
	seeds := []gossip.Seed{{Address: "mesh.example:7401"}, {Address: "[fd00::1]:7402", Register: true}}
	for range 2 { // the second save replaces the first
		testutil.NoError(t, d.SaveSeeds(ours, seeds))
	}
	if got := d.Seeds(ours); !reflect.DeepEqual(got, seeds) {
		t.Errorf("Seeds = %v, want %v", got, seeds)
	}
	if got := d.Seeds(other); got != nil {
		t.Errorf("Seeds of another network = %v, want none", got)
	}
	whole := string(testutil.Must(os.ReadFile(file)))
	for name, text := range map[string]string{
		"empty": "", "garbage": strings.Repeat("\x00\xff\n", 1000), "one line": strings.Repeat("a", 10*maxSeedsFile), "no network": "service a.example:1\n",
		"cut short": whole[:len(whole)/2], "wrong lines": "network " + ours.String() + "\nservice nowhere\nservice\nregister a.example:x\nlater a.example:1\n",
	} {
		testutil.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		if got := d.Seeds(ours); len(got) != 0 {
			t.Errorf("%s: Seeds = %v, want none", name, got)
		}
	}
	testutil.NoError(t, os.WriteFile(file, []byte("network "+ours.String()+"\n"+strings.Repeat("service a.example:1\n", 1000)), 0o600))
	if got := d.Seeds(ours); len(got) != gossip.MaxSeeds {
		t.Errorf("read %d of 1000 seeds, want %d", len(got), gossip.MaxSeeds)
	}
	testutil.NoError(t, os.Remove(file))
	testutil.NoError(t, os.Mkdir(file, 0o700))
	if got := d.Seeds(ours); got != nil || d.SaveSeeds(ours, seeds) == nil {
		t.Errorf("seeds file is a directory: Seeds = %v, want none and an error from SaveSeeds", got)
	}
}

// Archive moves the seeds aside with the rest of the network's state.
func TestArchivedSeeds(t *testing.T) {
	d := populatedDir(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	testutil.NoError(t, d.SaveSeeds(genesis.Network(), []gossip.Seed{{Address: "mesh.example:7401"}}))
	made := testutil.Must(d.Archive(now))
	aside := filepath.Join(d.Path(), "seeds-1800000000")
	if len(made) != 3 || made[2] != aside || !strings.Contains(string(testutil.Must(os.ReadFile(aside))), "mesh.example:7401") {
		t.Errorf("Archive = %v, want three files, with the seeds last in %s", made, aside)
	}
	if got := d.Seeds(genesis.Network()); got != nil {
		t.Errorf("Seeds after Archive = %v, want none", got)
	}
}
