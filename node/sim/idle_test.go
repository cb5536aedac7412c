//go:build !race

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// agePolls summarizes the heartbeat ages that some nodes held during a period.
type agePolls struct {
	overdue     int           // ages above their threshold
	worstRatio  float64       // of an age to its threshold
	mean, limit time.Duration // the mean age and the threshold at the last poll
}

// pollAges runs the world until the given time, and polls up to eight nodes every second.
func pollAges(w *world, until time.Duration) agePolls {
	var polls agePolls
	for at := time.Duration(w.now); at < until; at += time.Second {
		w.run(at)
		for _, n := range w.nodes[:min(len(w.nodes), 8)] {
			s := n.machine.Snapshot(n.clock())
			for _, p := range s.Peers {
				if p.Age > p.Limit {
					polls.overdue++
				}
				polls.worstRatio = max(polls.worstRatio, float64(p.Age)/float64(p.Limit))
			}
			polls.mean, polls.limit = s.Threshold.Mean, s.Threshold.Limit
		}
	}
	return polls
}

// The payload of an idle node stays small as the network grows. Heartbeats stay within their failure threshold, and no
// member is late or dead, even while the network slows down or wakes up. A change, here a broadcast, cuts the threshold to
// at most a third of its idle value (M13, M20).
func TestIdleNetworks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, nodes := range testenv.ByTier(nil, []int{2, 3, 8, 32, 96}, []int{2, 3, 8, 32, 64, 128}) {
		w := testutil.Must(newWorld(plan(fmt.Sprintf("nodes %d\njoined\nlength 330s\nat 5m broadcast 1", nodes)), 1))

		// The network slows down until minute 4, is measured while idle for one minute, and is woken by the broadcast
		// at minute 5.
		w.run(55 * time.Second)
		slowing := pollAges(w, 4*time.Minute)
		w.beginPhase("measured")
		idle := pollAges(w, 5*time.Minute)
		payload := w.currentPhase().bytes / (60 * nodes)
		waking := pollAges(w, w.plan.Length)

		t.Logf("%d nodes: %d B/s; mean age %.1f s; threshold %.1f s, and %.1f s after a change; oldest age %.2f, %.2f and %.2f of it",
			nodes, payload, idle.mean.Seconds(), idle.limit.Seconds(), waking.limit.Seconds(),
			slowing.worstRatio, idle.worstRatio, waking.worstRatio)
		if payload > 500 {
			t.Errorf("%d nodes: got %d B/s, want at most 500", nodes, payload)
		}
		if overdue := slowing.overdue + idle.overdue; overdue > 0 {
			t.Errorf("%d nodes: %d ages exceed their threshold before the change, want none", nodes, overdue)
		}
		if waking.overdue > 0 {
			t.Errorf("%d nodes: %d ages exceed their threshold after the change, want none", nodes, waking.overdue)
		}
		if w.mistakes.Late > 0 || w.mistakes.Dead > 0 {
			t.Errorf("%d nodes: healthy members were late %d times and dead %d times", nodes, w.mistakes.Late, w.mistakes.Dead)
		}
		if waking.limit > idle.limit/3 {
			t.Errorf("%d nodes: the threshold is %s after a change, want at most %s", nodes, waking.limit, idle.limit/3)
		}
	}
}

// A response has no space for the heartbeats of all members, yet none is passed over until it exceeds its threshold.
func TestHeartbeatsThatDoNotFitStayFresh(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, nodes := range testenv.ByTier(nil, []int{200}, []int{128, 200, 250}) {
		length := testenv.ByTier(0, 55, 120)
		// The broadcasts keep the network from becoming idle.
		text := fmt.Sprintf("nodes %d\njoined\nlength %ds\nat 25s broadcast 1\nat %ds broadcast 1", nodes, length, length/2+10)
		w := testutil.Must(newWorld(plan(text), 1))

		w.run(30 * time.Second)
		polls := pollAges(w, w.plan.Length)
		t.Logf("%d nodes: mean age %.1f s; threshold %.1f s; oldest age %.2f of it",
			nodes, polls.mean.Seconds(), polls.limit.Seconds(), polls.worstRatio)
		if polls.overdue > 0 {
			t.Errorf("%d nodes: %d ages exceed their threshold, want none", nodes, polls.overdue)
		}
	}
}
