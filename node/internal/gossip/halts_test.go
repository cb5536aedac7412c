package gossip

import (
	"testing"
	"time"
)

// A process that is paused repeatedly stops producing heartbeats and reports that once. It resumes them after
// it has run steadily for a while.
func TestHaltedNodeShowsNoProgress(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.startServers(2)
	nw.waitFor(10*time.Second, nw.allAlive)
	a := nw.nodes[0]
	now := nw.now
	a.Effects()
	producesHeartbeat := func() bool {
		before := a.heartbeat.Sequence
		a.Advance(now)
		return a.heartbeat.Sequence > before
	}
	for i, want := range []bool{true, false, false} {
		// A pause: the node gets its turn at least 3 s after its deadline.
		now = latest(now.Add(time.Second), a.Deadline()).Add(3 * time.Second)
		if got := producesHeartbeat(); got != want {
			t.Errorf("after pause %d: produced a heartbeat: got %t, want %t", i+1, got, want)
		}
	}
	reports := 0
	for _, n := range a.Effects().Events {
		if n.Kind == KindHalted {
			reports++
		}
	}
	if reports != 1 {
		t.Errorf("got %d halted events, want 1", reports)
	}

	// The node runs steadily again.
	for range 10 {
		now = now.Add(time.Second)
		a.Advance(now)
	}
	now = now.Add(a.cfg.Period)
	if !producesHeartbeat() {
		t.Error("no heartbeat after running steadily for 10s")
	}
}
