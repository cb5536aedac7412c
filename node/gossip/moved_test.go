package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// A node gets another address, and what it pushes first is lost with the connections from the old one. The others cannot ask it: they know the old
// address alone. It tells them again.
func TestLostNewsOfOwnAddressIsRepeated(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(t, seed)
		w.network(4)
		w.becomes(10*time.Second, w.whole)
		w.run(20 * time.Second)
		a, moved := w.nodes[0], w.now
		w.cut = func(from, _ *actor) bool { return from != a || w.now.Before(moved.Add(time.Second)) }
		a.do(func() {
			s := Settings{Name: a.name, Addresses: []string{"elsewhere:7401"}, Interval: time.Second}
			if err := a.Configure(w.now, s); err != nil {
				t.Fatal(err)
			}
		})
		w.run(4 * time.Second)
		w.cut = func(from, to *actor) bool { // who knows the new address reaches it
			return to == a && !slices.Equal(from.Addresses(a.ID()), a.Contact().Addresses)
		}
		w.becomes(5*time.Second, w.whole)
	}
}

// While this node itself is late, each call that fails may be its own fault, and the peer stays active. The news is repeated once, not for ever.
func TestStrainedNodeRepeatsItsNewsOnce(t *testing.T) {
	w := newWorld(t, 5)
	w.network(4)
	w.run(20 * time.Second)
	a, peer := w.nodes[0], w.nodes[1].ID()
	late := a.Deadline().Add(lateness)
	a.Advance(late)
	a.send(late, peer, PushRequest{Contacts: []*view.Contact{a.ownRecord}})
	a.Effects()
	for i, want := range []int{1, 0} {
		a.Fail(late, a.lastCall, Unanswered)
		again := 0
		for _, s := range a.Effects().Sends {
			if _, ok := s.Request.(PushRequest); ok && s.To == peer {
				again++
			}
		}
		if again != want || !a.detector.Strained() || !a.Active(peer) {
			t.Fatalf("after failure %d it is told %d times again, want %d", i+1, again, want)
		}
	}
}
