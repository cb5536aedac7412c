//go:build !race

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// The payload of an idle node stays small as the network grows, and no heartbeat is older than its failure threshold,
// even while the network slows down or wakes up. A change, here a broadcast, cuts the threshold to at most a third of
// its idle value (M13, M20).
func TestIdleNetworks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, nodes := range testenv.ByTier(nil, []int{2, 3, 8, 32, 96}, []int{2, 3, 8, 32, 64, 128}) {
		w := testutil.Must(newWorld(plan(fmt.Sprintf("nodes %d\njoined\nlength 330s\nat 5m broadcast 1", nodes)), 1))
		// runUntil polls up to eight nodes every second. It returns the highest ratio of a heartbeat's age to its
		// threshold, and the mean age and the threshold at the last poll.
		runUntil := func(until time.Duration) (worstRatio float64, mean, limit time.Duration) {
			for at := time.Duration(w.now); at < until; at += time.Second {
				w.run(at)
				for _, n := range w.nodes[:min(nodes, 8)] {
					s := n.machine.Snapshot(n.clock())
					for _, p := range s.Peers {
						worstRatio = max(worstRatio, float64(p.Age)/float64(p.Limit))
					}
					mean, limit = s.Bound.Mean, s.Bound.Limit
				}
			}
			return worstRatio, mean, limit
		}
		// The network slows down until minute 4, is measured while idle for one minute, and is woken by the broadcast
		// at minute 5.
		w.run(55 * time.Second)
		slowing, _, _ := runUntil(4 * time.Minute)
		w.beginPhase("measured")
		idle, mean, limit := runUntil(5 * time.Minute)
		payload := w.currentPhase().bytes / (60 * nodes)
		waking, _, wokenLimit := runUntil(w.plan.Length)
		t.Logf("%d nodes: %d B/s; mean age %.1f s; threshold %.1f s, and %.1f s after a change; oldest age %.2f, %.2f and %.2f of it",
			nodes, payload, mean.Seconds(), limit.Seconds(), wokenLimit.Seconds(), slowing, idle, waking)
		if payload > 500 || max(slowing, idle, waking) > 1 || wokenLimit > limit/3 {
			t.Errorf("%d nodes: got %d B/s, ages up to %.2f thresholds, threshold %s after a change; want at most 500, 1 and %s",
				nodes, payload, max(slowing, idle, waking), wokenLimit, limit/3)
		}
	}
}
