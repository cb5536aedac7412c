package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// No record of a suspended node says that it has left, or reveals the secret that would prove it.
func TestSuspendAnnouncesNoLeave(t *testing.T) {
	nw, peer, tn := convergedPair(t)
	before := tn.Contact()
	tn.sent = map[string]int{}
	tn.step(func() { tn.Suspend(nw.now) })
	tn.step(func() { tn.Leave(nw.now) })
	if tn.Contact() != before || len(tn.sent) > 0 {
		t.Errorf("got the record %+v and the requests %v, want neither", tn.Contact(), tn.sent)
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
		t.Errorf("the peer has the record %+v in the state %s, want a later one without a leave", got.Contact, got.State)
	}
}
