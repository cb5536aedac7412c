package gossip

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Of two member records with the same sequence, a node keeps that of the later incarnation. A certificate
// revocation or a leave in it takes effect as it would in a newer record.
func TestConflictingRecordTakesEffectAtOnce(t *testing.T) {
	nw, a, b := convergedPair(t)
	if !a.Active(b.ID()) {
		t.Fatal("b is not an active peer of a")
	}
	a.Effects()
	for what, change := range map[string]func(*view.MemberRecord){
		"revocation": func(c *view.MemberRecord) { c.Epoch, c.MinEpoch = 1<<40, 1<<40 },
		"goodbye":    func(c *view.MemberRecord) { c.Left = true },
	} {
		// Keep the sequence, but raise the incarnation so that this record wins.
		c := *a.view.Get(b.ID()).MemberRecord
		c.Incarnation++
		c.Envelope.Payload = []byte(what)
		change(&c)
		if verdict := a.learn(nw.now, b.ID(), &c); verdict != view.Conflict {
			t.Fatalf("%s: got the verdict %s, want %s", what, verdict, view.Conflict)
		}
		if effects := a.Effects(); effects.Trust != (what == "revocation") {
			t.Errorf("%s: Effects.Trust is %t, want true only for the revocation", what, effects.Trust)
		}
	}
	if got := a.Trust().MinEpoch[b.ID()]; got != 1<<40 {
		t.Errorf("the peer's minimum epoch: got %d, want 1<<40", got)
	}
	if slices.Contains(a.active.ids, b.ID()) {
		t.Error("the peer that left is still active")
	}
}
