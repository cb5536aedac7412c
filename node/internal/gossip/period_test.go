package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// addWorker adds a member that declares the given heartbeat period, and produces heartbeats only when the test
// calls work.
func (nw *testNetwork) addWorker(mode pki.Mode, period time.Duration) *testNode {
	worker := nw.nodes[0].admitMember("worker", mode)
	worker.step(func() {
		worker.cfg.Period = period
		worker.nextHeartbeat = time.Time{}
		testutil.NoError(nw.t, worker.publish(nw.now))
	})
	return worker
}

// work runs tasks of the given length, and produces a heartbeat before each.
func (tn *testNode) work(tasks int, length time.Duration) {
	for range tasks {
		tn.step(func() { testutil.NoError(tn.nw.t, tn.advanceHeartbeat(tn.nw.now)) })
		tn.nw.advance(length)
	}
}

// expectNoVerdicts fails the test if any node has ever marked a peer late or dead.
func (nw *testNetwork) expectNoVerdicts() {
	nw.t.Helper()
	for _, tn := range nw.nodes {
		i := slices.IndexFunc(tn.events, func(n Event) bool { return n.Kind == KindLate || n.Kind == KindDead })
		if i >= 0 {
			nw.t.Errorf("%s marked %s %s: %s", tn.name, tn.events[i].Name, tn.events[i].Kind, tn.events[i].Detail)
		}
	}
}

// A member is not marked late for using its whole declared period between heartbeats, however often it has published
// before. If it then hangs, it is still declared dead after about three periods.
func TestMemberMayUseItsWholePeriod(t *testing.T) {
	const period = 30 * time.Second
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		for _, quickTasks := range []int{15, 100} { // the network is idle after a minute
			t.Run(fmt.Sprintf("%s after %d quick tasks", mode, quickTasks), func(t *testing.T) {
				nw := convergedNetwork(t, 1, 3, 0)
				worker := nw.addWorker(mode, period)
				worker.work(quickTasks, time.Second)
				worker.work(2, period)
				worker.work(1, 0) // its last heartbeat
				nw.expectNoVerdicts()
				nw.waitFor(3*period+5*time.Second, allListAs(worker, view.Dead, nw.nodes[0]))
			})
		}
	}
}

// A client that stops calling is dead after 30 s, however long its period is.
func TestVanishedClientWithLongPeriod(t *testing.T) {
	nw := convergedNetwork(t, 1, 2, 0)
	worker := nw.addWorker(pki.Client, time.Hour)
	worker.work(1, time.Minute)
	nw.expectNoVerdicts()
	id := worker.ID()
	worker.kill()
	nw.advance(35 * time.Second)
	if got := nw.nodes[0].stateOf(id); got != view.Dead {
		t.Errorf("35 s after its last call, the client is %s, want dead", got)
	}
}
