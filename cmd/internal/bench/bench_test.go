package bench

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
)

// shownAlive returns the fraction of a time window in which the other nodes showed a peer as alive.
func TestShownAlive(t *testing.T) {
	from := time.Now()
	at := func(s int) time.Time { return from.Add(time.Duration(s) * time.Second) }
	tr := newTrial(&fleet{}, 3)
	tr.heard = []stateChange{
		{node: 0, peer: 2, state: api.StateDead, at: at(5)}, {node: 0, peer: 2, state: api.StateAlive, at: at(15)}, {node: 0, peer: 2, state: api.StateLate, at: at(17)},
		{node: 1, peer: 0, state: api.StateDead, at: at(1)},
	}
	if got := tr.shownAlive(2, from, at(10), at(20)); got != 0.6 {
		t.Errorf("shownAlive = %v, want 0.6: the mean of 2s of 10s at one node and all 10s at the other", got)
	}
}
