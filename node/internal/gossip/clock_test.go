package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A node boots with its clock years ahead, runs for five minutes, and restarts with the correct time. It keeps its
// address cache and its tokens. A token that has really expired is still pruned.
func TestWrongClockForgetsNothing(t *testing.T) {
	nw := newNetwork(t, 7)
	nw.startServers(4)
	nw.waitFor(5*time.Second, nw.allAlive)
	a := nw.nodes[0]
	var token pki.Token
	a.step(func() {
		token, _, _ = a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
	})
	nw.advance(10 * time.Second)
	for _, n := range nw.nodes {
		n.kill()
	}
	correct := nw.now
	cached := len(a.disk.AddressCache)
	if cached != 3 {
		t.Fatalf("got %d addresses on disk, want 3", cached)
	}
	for _, ahead := range []time.Duration{5 * 365 * 24 * time.Hour, 0} {
		nw.now = correct.Add(ahead)
		a.start()
		nw.advance(5 * time.Minute)
		if len(a.cache.entries) != cached {
			t.Errorf("clock %s ahead: got %d cached addresses, want %d", ahead, len(a.cache.entries), cached)
		}
		if _, ok := a.Nomination(token.ID()); !ok {
			t.Errorf("clock %s ahead: the nomination was pruned", ahead)
		}
		a.kill()
	}

	// A nomination is pruned a day after it expires, once the clock has been steady for an hour.
	nw.now = correct.Add(26 * time.Hour)
	a.start()
	nw.advance(62 * time.Minute)
	if _, ok := a.Nomination(token.ID()); ok {
		t.Error("the nomination is still held more than a day after it expired")
	}
}
