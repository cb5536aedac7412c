package sim

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The simulator's own checks report a wrong heartbeat at every inspection until it is corrected, even if nothing has
// changed since the last one.
func TestWrongAgeFailsEveryInspection(t *testing.T) {
	w := testutil.Must(newWorld(plan("nodes 6\nlength 2m\nstart 1s"), 1))
	at := 20 * time.Second
	w.run(at)
	// inspect runs one inspection, and returns how many checks it ran and how many of them failed.
	inspect := func() (done, failed int) {
		before := w.checks
		w.checks.inspect(w)
		return w.checks.done - before.done, w.checks.failed - before.failed
	}
	// In a healthy network, a repeated inspection counts the same checks, although it skips unchanged entries.
	done, failed := inspect()
	if again, _ := inspect(); done != again || failed > 0 {
		t.Fatalf("got %d checks with %d failures, then %d checks; want the same number and no failures", done, failed, again)
	}
	// Falsify the simulator's record of the first node's heartbeats, so that every other node appears to hold one that
	// was never made.
	w.run(at + 5*time.Second) // every node now holds a newer heartbeat
	made := w.nodes[0].made
	w.nodes[0].made = made[:1] // as if it had made only one heartbeat
	_, failed = inspect()
	if _, again := inspect(); failed != len(w.nodes)-1 || again != failed {
		t.Errorf("%d and then %d checks failed, want one for each other node of %d both times", failed, again, len(w.nodes))
	}
	// Restore the record.
	w.nodes[0].made = made
	_, failed = inspect()
	if failed > 0 {
		t.Errorf("%d checks failed after the correction, want 0", failed)
	}
}
