package gossip

import (
	"testing"
	"time"
)

// A node that is halted for most of the time makes no beat, says so once, and goes on when it has run for a while.
func TestHaltedNodeShowsNoProgress(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.startServers(2)
	nw.waitFor(10*time.Second, nw.allAlive)
	a := nw.nodes[0]
	now := nw.now
	a.Effects()
	progress := func() bool {
		before := a.heartbeat.Sequence
		a.Advance(now)
		return a.heartbeat.Sequence > before
	}
	for i, want := range []bool{true, false, false} {
		now = latest(now.Add(time.Second), a.Deadline()).Add(3 * time.Second)
		if got := progress(); got != want {
			t.Errorf("after halt %d: progress %t", i+1, got)
		}
	}
	told := 0
	for _, n := range a.Effects().Notices {
		if n.Kind == KindHalted {
			told++
		}
	}
	if told != 1 {
		t.Errorf("told %d times", told)
	}
	for range 10 {
		now = now.Add(time.Second)
		a.Advance(now)
	}
	now = now.Add(a.cfg.Period)
	if !progress() {
		t.Error("it has run for a while and makes no progress")
	}
}
