package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A machine boots with its clock years ahead, runs for some minutes and is set right: it still knows the way to its network, and its
// tokens stand. What is really old is forgotten.
func TestWrongClockForgetsNothing(t *testing.T) {
	w := newWorld(t, 7)
	w.network(4)
	w.becomes(5*time.Second, w.whole)
	a := w.nodes[0]
	var token pki.Token
	a.do(func() {
		token, _, _ = a.Nominate(w.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
	})
	w.run(10 * time.Second)
	for _, n := range w.nodes {
		n.kill()
	}
	right, reserve := w.now, len(a.disk.Reserve)
	if reserve != 3 {
		t.Fatalf("%d addresses are on disk", reserve)
	}
	for _, ahead := range []time.Duration{5 * 365 * 24 * time.Hour, 0} {
		w.now = right.Add(ahead)
		a.start()
		w.run(5 * time.Minute)
		if len(a.cache.entries) != reserve {
			t.Errorf("%s ahead: %d addresses of %d are left", ahead, len(a.cache.entries), reserve)
		}
		if _, ok := a.Nomination(token.ID()); !ok {
			t.Errorf("%s ahead: the nomination is gone", ahead)
		}
		a.kill()
	}
	w.now = right.Add(26 * time.Hour)
	a.start()
	w.run(62 * time.Minute)
	if _, ok := a.Nomination(token.ID()); ok {
		t.Error("a nomination is kept for ever")
	}
}
