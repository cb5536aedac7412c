package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// A node changes its address, and its first push is lost with the old connections. Its peers know only the old
// address and cannot call it, so it must push its member record again.
func TestLostPushOfNewAddressIsRepeated(t *testing.T) {
	for seed := range uint64(10) {
		nw := newNetwork(t, seed)
		nw.startServers(4)
		nw.waitFor(10*time.Second, nw.allAlive)
		nw.advance(20 * time.Second)
		a, movedAt := nw.nodes[0], nw.now
		// All messages are lost for a second. After that, only a's own calls work.
		nw.partitioned = func(from, _ *testNode) bool { return from != a || nw.now.Before(movedAt.Add(time.Second)) }
		a.step(func() {
			s := Settings{Name: a.name, Addresses: []string{"elsewhere:7401"}, Interval: time.Second}
			if err := a.Configure(nw.now, s); err != nil {
				t.Fatal(err)
			}
		})
		nw.advance(4 * time.Second)
		nw.partitioned = func(from, to *testNode) bool { // only peers that know the new address reach it
			return to == a && !slices.Equal(from.Addresses(a.ID()), a.MemberRecord().Addresses)
		}
		nw.waitFor(5*time.Second, nw.allAlive)
	}
}

// While a node's own timers are late (it is strained), a failed call may be its own fault, so the peer stays
// active. The node repeats the push of its member record once, not forever.
func TestStrainedNodeRepeatsItsPushOnce(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	late := a.Deadline().Add(lateness)
	a.Advance(late) // the node is now strained
	a.send(late, peer, PushRequest{MemberRecords: []*view.MemberRecord{a.ownRecord}})
	a.Effects()
	for i, wantRepeated := range []int{1, 0} {
		a.Fail(late, a.lastCall, Unanswered)
		repeated := 0
		for _, s := range a.Effects().Sends {
			if _, ok := s.Request.(PushRequest); ok && s.To == peer {
				repeated++
			}
		}
		if repeated != wantRepeated || !a.detector.Strained() || !a.Active(peer) {
			t.Fatalf("after failure %d: got %d repeated pushes, strained %t and active %t, want %d, true and true",
				i+1, repeated, a.detector.Strained(), a.Active(peer), wantRepeated)
		}
	}
}
