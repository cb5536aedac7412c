package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A machine boots with its clock years ahead, runs for some minutes and is set right: it still knows the way to its network, and its
// tokens stand. What is really old is forgotten.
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
	right, reserve := nw.now, len(a.disk.Reserve)
	if reserve != 3 {
		t.Fatalf("%d addresses are on disk", reserve)
	}
	for _, ahead := range []time.Duration{5 * 365 * 24 * time.Hour, 0} {
		nw.now = right.Add(ahead)
		a.start()
		nw.advance(5 * time.Minute)
		if len(a.cache.entries) != reserve {
			t.Errorf("%s ahead: %d addresses of %d are left", ahead, len(a.cache.entries), reserve)
		}
		if _, ok := a.Nomination(token.ID()); !ok {
			t.Errorf("%s ahead: the nomination is gone", ahead)
		}
		a.kill()
	}
	nw.now = right.Add(26 * time.Hour)
	a.start()
	nw.advance(62 * time.Minute)
	if _, ok := a.Nomination(token.ID()); ok {
		t.Error("a nomination is kept for ever")
	}
}
