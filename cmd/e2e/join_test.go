package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// g2g join runs a node for a moment. If that node recorded a broadcast as delivered, g2g serve
// would never run a handler for it. Whether it receives one depends on timing, so many nodes join.
func TestJoinDoesNotConsumeBroadcasts(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	founder := newSite(t, "founder")
	founder.found()
	founder.start()
	founder.run("broadcast", "deploy", "v2")
	for i := range 20 {
		s := newSite(t, fmt.Sprint("n", i))
		s.join(founder)
		if _, err := os.Stat(filepath.Join(s.dir, store.HeardFile)); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("%s recorded a broadcast as delivered (stat: %v)", s.name, err)
		}
	}
}

// A member that has lost its state file and joins again keeps its record of the broadcasts that it has already delivered.
func TestJoiningAgainKeepsDeliveredBroadcasts(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	founder, s := newSite(t, "founder"), newSite(t, "member")
	founder.found()
	founder.start()
	s.join(founder)
	s.start()
	s.run("broadcast", "deploy", "v2")
	s.stop()
	heard := filepath.Join(s.dir, store.HeardFile)
	before, err := os.ReadFile(heard)
	if err := errors.Join(err, os.Remove(filepath.Join(s.dir, store.StateFile))); err != nil {
		t.Fatal(err)
	}
	s.join(founder)
	if after, err := os.ReadFile(heard); string(after) != string(before) {
		t.Errorf("the join changed the delivered broadcasts from %q to %q (%v)", before, after, err)
	}
}
