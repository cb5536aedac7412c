package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// No record of a suspended node says that it has left, or reveals the secret that would prove it.
func TestSuspendAnnouncesNoLeave(t *testing.T) {
	nw, peer, tn := convergedPair(t)
	before := tn.MemberRecord()
	tn.sent = map[string]int{}
	tn.step(func() { tn.Suspend(nw.now) })
	tn.step(func() { tn.Leave(nw.now) })
	if tn.MemberRecord() != before || len(tn.sent) > 0 {
		t.Errorf("got the record %+v and the requests %v, want neither", tn.MemberRecord(), tn.sent)
	}

	tn.step(func() {
		if err := tn.publish(nw.now); err != nil {
			t.Fatal(err)
		}
		tn.announceToActive(nw.now)
	})
	nw.advance(100 * time.Millisecond)
	got := peer.view.Get(tn.ID())
	if got.Sequence == before.Sequence || got.Left || got.LeaveProof != before.LeaveProof || got.State != view.Alive {
		t.Errorf("the peer has the record %+v in the state %s, want a later one without a leave", got.MemberRecord, got.State)
	}
}

// A node that restarts more often than peers accept its records is not stalled, provided that it publishes heartbeats.
func TestRapidRestartsAreNoStall(t *testing.T) {
	for _, publishes := range []bool{true, false} {
		for seed := range uint64(8) {
			nw := convergedNetwork(t, seed, 3, 5*time.Second)
			tn := nw.nodes[2]
			for range 100 {
				tn.start()
				if !publishes {
					tn.nextHeartbeat = time.Time{}
				}
				nw.advance(time.Duration(800+nw.random.IntN(400)) * time.Millisecond)
			}

			for _, peer := range nw.nodes[:2] {
				judged := slices.ContainsFunc(peer.events, func(n Event) bool { return n.Kind == KindDead })
				if judged == publishes {
					t.Errorf("seed %d, heartbeats %t: %s declared it dead: got %t, want %t", seed, publishes, peer.name, judged, !publishes)
				}
			}
		}
	}
}
