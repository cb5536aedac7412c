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
	checkInterval := func() (done, failed int) {
		before := w.checks
		w.checks.inspect(w)
		return w.checks.done - before.done, w.checks.failed - before.failed
	}
	done, failed := checkInterval()
	if again, _ := checkInterval(); done != again || failed > 0 {
		t.Fatalf("got %d checks with %d failures, then %d checks; want the same number and no failures", done, failed, again)
	}
	w.run(at + 5*time.Second) // every node now holds a newer heartbeat
	made := w.nodes[0].made
	w.nodes[0].made = made[:1] // as if it had made only one heartbeat
	_, failed = checkInterval()
	if _, again := checkInterval(); failed != len(w.nodes)-1 || again != failed {
		t.Errorf("%d and then %d checks failed, want one for each other node of %d both times", failed, again, len(w.nodes))
	}
	w.nodes[0].made = made
	_, failed = checkInterval()
	if failed > 0 {
		t.Errorf("%d checks failed after the correction, want 0", failed)
	}
}
