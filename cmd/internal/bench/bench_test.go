package bench

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
)

// shownAlive returns the fraction of a time window in which the other nodes showed a peer as alive.
func TestShownAlive(t *testing.T) {
	start := time.Now()
	at := func(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }
	tr := newTrial(&fleet{}, 3)
	tr.heard = []stateChange{
		// Node 0 shows node 2 as alive from 15s to 17s.
		{node: 0, peer: 2, state: api.StateDead, at: at(5)},
		{node: 0, peer: 2, state: api.StateAlive, at: at(15)},
		{node: 0, peer: 2, state: api.StateLate, at: at(17)},
		// Node 1 reports a change only for another peer, so it shows node 2 as alive throughout.
		{node: 1, peer: 0, state: api.StateDead, at: at(1)},
	}
	// Measure node 2 in the window from 10s to 20s.
	if got := tr.shownAlive(2, start, at(10), at(20)); got != 0.6 {
		t.Errorf("shownAlive = %v, want 0.6: the mean of 2s of 10s at one node and all 10s at the other", got)
	}
}
