//go:build !race

package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node that is paused for most of the time is declared dead, and one that runs for most of it is not.
func TestRepeatedPauses(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for pattern, wantDead := range map[string]bool{
		"1 for 2s every 2100ms":     true,
		"10% for 2s every 2100ms":   true,
		"1 for 1800ms every 1900ms": true,
		"1 for 2s every 2500ms":     true,
		"1 for 2s every 5s":         false,
	} {
		p := plan("nodes 24\njoined\nlength 45s\nat 20s stop " + pattern)
		for seed := range testenv.ByTier[uint64](1, 3, 30) {
			r := play(t, p, seed+1)
			// A case is one observer of one paused node. Never counts the cases without a verdict.
			d := r.Detection[0].Dead
			missedVerdict := wantDead && d.Never > 0
			unwantedVerdict := !wantDead && d.Never < d.Cases
			if missedVerdict || unwantedVerdict || r.False.Dead > 0 {
				t.Errorf("stop %s, seed %d: %d of %d verdicts, %d false deaths", pattern, seed+1, d.Cases-d.Never, d.Cases, r.False.Dead)
			}
		}
	}
}

// A suspended node is detected in time even at an RTT of 400 ms, where each probe of it takes 1.4 s to fail.
func TestDistantSuspendedNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct {
		name, settings string
		maxMedian      float64 // over the seeds, of the seconds until 99% of the observers detect the failure
	}{
		{"probes overlap", "nodes 8\njoined", 6.5},
		{"unmeasured peers have time to connect", "nodes 32", 9},
	} {
		p := plan(c.settings + "\nregion a 1\nrtt a a 400ms\nlength 75s\nat 60s stop 1")
		var detectionTimes []float64
		for seed := range testenv.ByTier[uint64](3, 5, 15) {
			detectionTimes = append(detectionTimes, outcomeOf(play(t, p, seed+1)).known)
		}
		slices.Sort(detectionTimes)
		if detectionTimes[len(detectionTimes)/2] > c.maxMedian {
			t.Errorf("%s: detected after %.1f s, want a median of at most %g s", c.name, detectionTimes, c.maxMedian)
		}
	}
}

// A member that has left is not dead, whether or not the report tracks the detection of its leave.
func TestLeaveReportedAsDeathIsFalse(t *testing.T) {
	w := testutil.Must(newWorld(plan("nodes 8\nstart 1s\nat 10s leave oldest 1\nat 10s kill oldest 1"), 1))
	w.run(30 * time.Second)
	if w.mistakes.Dead != 0 {
		t.Fatalf("got %d false deaths, want 0", w.mistakes.Dead)
	}

	left, killed, observer := w.nodes[0], w.nodes[1], w.nodes[2]
	w.onEvent(observer, gossip.Event{Kind: gossip.KindDead, Peer: killed.id})
	w.onEvent(observer, gossip.Event{Kind: gossip.KindDead, Peer: left.id})
	if want := (False{Dead: 1, DeadHealthy: 1}); w.mistakes != want {
		t.Errorf("got false verdicts %+v, want %+v", w.mistakes, want)
	}
}
