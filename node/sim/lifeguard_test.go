package sim

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// number reads a variable of the environment.
func number(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil && n > 0 {
		return n
	}
	return otherwise
}

// found plays an experiment, with LIFEGUARD_SEEDS with more seeds than one. All healthy members must hold all others dead in time, and no
// member a healthy one.
func found(t *testing.T, e Experiment, within time.Duration) {
	t.Helper()
	for seed := range number("LIFEGUARD_SEEDS", 1) {
		o, err := e.Play(uint64(seed) + 1)
		if err != nil || len(o.Full) != e.Anomalous || o.Full[e.Anomalous-1] > within || o.False > 0 {
			t.Errorf("seed %d: %+v, %v", seed+1, o, err)
		}
	}
}

// The last member knows of the last one a while after most do (TestOutcomes): a peer that only cannot be called has time to show that it lives.
func TestBlockedOnesAreFound(t *testing.T) {
	found(t, Experiment{Nodes: 16, Quiet: 16 * time.Second, Anomalous: 4, Blocked: 20 * time.Second, Lasts: 20 * time.Second, Interval: "1s"}, 6500*time.Millisecond)
}

// Zombies answer everything and do no work.
func TestZombiesAreFound(t *testing.T) {
	found(t, Experiment{Nodes: 16, Quiet: 16 * time.Second, Anomalous: 4, Lasts: 15 * time.Second, Interval: "1s", Stall: true}, 9*time.Second)
}

// TestWhoWasSilentConvictsNobody has some members blocked in a network whose ages do not fit into one answer. When they are back, each of the
// first answers that they get lacks some peer: that is no sign against it.
func TestWhoWasSilentConvictsNobody(t *testing.T) {
	testenv.Long(t)
	e := Experiment{Nodes: 112, Quiet: 16 * time.Second, Anomalous: 4, Blocked: 20 * time.Second, Lasts: 20 * time.Second, Interval: "1s"}
	found(t, e, e.Lasts)
}
