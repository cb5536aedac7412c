package sim

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// shownAlive runs a plan, and returns the fraction of polls, from the given time on, in which an unaffected node lists
// a flapping node as alive. It fails the test if a check of the simulator fails or a healthy node is marked dead or
// late.
func shownAlive(t *testing.T, p Plan, seed uint64, from time.Duration) float64 {
	t.Helper()
	w := testutil.Must(newWorld(p, seed))
	alive, polls := 0, 0
	for at := checkInterval; at <= p.Length; at += checkInterval * 3 / 10 {
		w.run(at)
		if at < from {
			continue
		}
		for _, observer := range w.nodes {
			for _, subject := range w.nodes {
				if observer.flapping || !subject.flapping {
					continue
				}
				polls++
				if e := observer.machine.Held(subject.id); e != nil && e.State == view.Alive {
					alive++
				}
			}
		}
	}
	r := w.report(seed)
	if r.Checks.Failed > 0 || r.False.Dead+r.False.Late > 0 {
		t.Errorf("checks: %+v, false verdicts: %+v", r.Checks, r.False)
	}
	return float64(alive) / float64(polls)
}

// A node that is paused for three of every four seconds is never silent long enough for all peers to declare it dead. It
// must not be shown as alive either.
func TestRepeatedlyPausedNodeIsShownLate(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(3) {
		p := plan("nodes 32\nlength 100s\nstart 3s\nregion all 1\nat 40s stop 1 for 3s every 4s")
		if alive := shownAlive(t, p, seed+1, 52*time.Second); alive > 0.1 {
			t.Errorf("seed %d: shown as alive in %.0f%% of the polls, want at most 10%%", seed+1, 100*alive)
		}
	}
}
