package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/store"
)

// awaitCount waits until the node stores a number of samples.
func (s *site) awaitCount(want int) {
	s.t.Helper()
	pollUntil(s.t, clitest.Timeout, func() error {
		if got := s.runData("stat").Count; got != want {
			return fmt.Errorf("%s stores %d samples, want %d", s.name, got, want)
		}
		return nil
	})
}

// A full node and one of the last release exchange their samples. That release opens the full node's store, and refuses a
// larger one than its own as unsupported rather than damaged, but only until it has shrunk.
func TestCapacityBesideTheLastRelease(t *testing.T) {
	parallel(t)
	old, current := oldSite(t), newSite(t, "current")
	current.env = []string{"G2G_DATA_CAPACITY=1500"}
	network(t, []*site{old, current})
	old.runData("load", rowsFile(t, 1, 1000))
	current.runData("load", rowsFile(t, 1001, 2000))
	old.awaitRows(rowsFile(t, 1, 2000))
	current.awaitCount(1500)

	old.stop()
	current.stop()
	rolledBack := *current
	rolledBack.binary, rolledBack.env = old.binary, nil
	expectSame := func() {
		t.Helper()
		if got, want := rolledBack.runData("stat"), current.runData("stat"); got.Count != want.Count || got.Hash != want.Hash {
			t.Errorf("the last release finds %+v, want %+v", got, want)
		}
	}
	expectSame()

	current.run("config", "set", "data.capacity", fmt.Sprint(store.MaxCapacity))
	current.env = nil
	current.runData("load", rowsFile(t, 1, store.MaxSamples+1))
	if _, messages, code := rolledBack.tryLine("data stat"); code == 0 || !strings.Contains(messages, "unsupported schema version 2") {
		t.Errorf("the last release exits with %d for a larger store:\n%s", code, messages)
	}

	current.runData("load", "--replace", rowsFile(t, 1, 10))
	expectSame()
}
