//go:build !race

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// M13, M20: the payload of an idle node stays small as the network grows, and no heartbeat is older than
// its threshold, even while the network slows down or wakes up.
func TestIdleNetworks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, nodes := range testenv.ByTier(nil, []int{2, 3, 8, 32, 96}, []int{2, 3, 8, 32, 64, 128}) {
		w := testutil.Must(newWorld(plan(fmt.Sprintf("nodes %d\njoined\nlength 330s\nat 5m broadcast 1", nodes)), 1))
		worst := func(until time.Duration) (share float64, mean, limit time.Duration) {
			for at := time.Duration(w.now); at < until; at += time.Second {
				w.run(at)
				for _, n := range w.nodes[:min(nodes, 8)] {
					s := n.machine.Snapshot(n.clock())
					for _, p := range s.Peers {
						share = max(share, float64(p.Age)/float64(p.Limit))
					}
					mean, limit = s.Bound.Mean, s.Bound.Limit
				}
			}
			return share, mean, limit
		}
		w.run(55 * time.Second)
		slowing, _, _ := worst(4 * time.Minute)
		w.phase("measured")
		idle, mean, limit := worst(5 * time.Minute)
		payload := w.count().bytes / (60 * nodes)
		waking, _, tight := worst(w.plan.Length)
		t.Logf("%d nodes: %d B/s; mean age %.1f s; threshold %.1f s, and %.1f s after a change; oldest age %.2f, %.2f and %.2f of it",
			nodes, payload, mean.Seconds(), limit.Seconds(), tight.Seconds(), slowing, idle, waking)
		if payload > 500 || max(slowing, idle, waking) > 1 || tight > limit/3 {
			t.Errorf("%d nodes: got %d B/s, ages up to %.2f thresholds, threshold %s after a change; want at most 500, 1 and %s",
				nodes, payload, max(slowing, idle, waking), tight, limit/3)
		}
	}
}
