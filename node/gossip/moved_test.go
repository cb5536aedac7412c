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
		nw := newNetwork(t, seed)
		nw.startServers(4)
		nw.waitFor(10*time.Second, nw.allAlive)
		nw.advance(20 * time.Second)
		a, moved := nw.nodes[0], nw.now
		nw.partitioned = func(from, _ *testNode) bool { return from != a || nw.now.Before(moved.Add(time.Second)) }
		a.step(func() {
			s := Settings{Name: a.name, Addresses: []string{"elsewhere:7401"}, Interval: time.Second}
			if err := a.Configure(nw.now, s); err != nil {
				t.Fatal(err)
			}
		})
		nw.advance(4 * time.Second)
		nw.partitioned = func(from, to *testNode) bool { // who knows the new address reaches it
			return to == a && !slices.Equal(from.Addresses(a.ID()), a.Contact().Addresses)
		}
		nw.waitFor(5*time.Second, nw.allAlive)
	}
}

// While this node itself is late, each call that fails may be its own fault, and the peer stays active. The news is repeated once, not for ever.
func TestStrainedNodeRepeatsItsNewsOnce(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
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
