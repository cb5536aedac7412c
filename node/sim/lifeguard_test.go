package sim

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// envInt returns the positive integer in an environment variable, or otherwise if there is none.
func envInt(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil && n > 0 {
		return n
	}
	return otherwise
}

// expectDetection runs an experiment, with as many seeds as LIFEGUARD_SEEDS says. Every healthy member must declare
// every anomalous one dead in time, and no healthy member may be declared dead.
func expectDetection(t *testing.T, e Experiment, within time.Duration) {
	t.Helper()
	for seed := range envInt("LIFEGUARD_SEEDS", 1) {
		o, err := e.Play(uint64(seed) + 1)
		if err != nil || len(o.Full) != e.Anomalous || o.Full[e.Anomalous-1] > within || o.False > 0 {
			t.Errorf("seed %d: got %+v, %v; want %d members detected within %s and no false deaths",
				seed+1, o, err, e.Anomalous, within)
		}
	}
}

// Four of 16 nodes are blocked, and all the others declare them dead within 6.5 s. The bound is for the last observer,
// and so is looser than that of TestOutcomes. A peer that merely cannot be called gets time to show that it is alive.
func TestBlockedNodesAreDetected(t *testing.T) {
	e := Experiment{
		Nodes: 16, Quiet: 16 * time.Second, Anomalous: 4, Blocked: 20 * time.Second, Lasts: 20 * time.Second, Interval: "1s",
	}
	expectDetection(t, e, 6500*time.Millisecond)
}

// A zombie answers every call but makes no progress. Four of 16 nodes become zombies, and all the others declare them
// dead within 9 s.
func TestZombiesAreDetected(t *testing.T) {
	e := Experiment{Nodes: 16, Quiet: 16 * time.Second, Anomalous: 4, Lasts: 15 * time.Second, Interval: "1s", Stall: true}
	expectDetection(t, e, 9*time.Second)
}

// Some members are blocked in a network whose heartbeat ages do not fit in one response. When they resume, each of the
// first responses that they get omits some peers. That must not count as evidence against those peers.
func TestUnblockedNodesCauseNoFalseDeaths(t *testing.T) {
	testenv.Long(t)
	e := Experiment{Nodes: 112, Quiet: 16 * time.Second, Anomalous: 4, Blocked: 20 * time.Second, Lasts: 20 * time.Second, Interval: "1s"}
	expectDetection(t, e, e.Lasts)
}
