package gossip

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// sealSummary fills in what sealing would.
func (tn *testNode) sealSummary(s signature.Statement) (*view.Summary, error) {
	return view.NewSummary(s, pki.Envelope{Key: tn.identity.Key(), Payload: s.AppendBinary(nil)}), nil
}

// works makes a node one whose beats come from Publish alone.
func (tn *testNode) works() {
	tn.cfg.SealSummary, tn.nextHeartbeat = tn.sealSummary, time.Time{}
}

func of(mean ...float64) signature.Signature {
	return testutil.Must(signature.Of(mean, []float64{1, 2}, 3))
}

// publishes has a node publish, at a time of its own.
func (tn *testNode) publishes(t *testing.T, s signature.Signature) {
	t.Helper()
	tn.nw.advance(publishSpacing)
	tn.step(func() {
		if _, err := tn.Publish(tn.nw.now, s); err != nil {
			t.Fatal(err)
		}
	})
}

// TestOnlyPublishMakesBeats: a node whose application stops publishing gets older, whatever it answers; one beat is one publication.
func TestOnlyPublishMakesBeats(t *testing.T) {
	nw := newNetwork(t, 11)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a, b := nw.nodes[0], nw.nodes[1]
	a.works()
	a.publishes(t, of(1))
	before, sent := a.heartbeat.Sequence, a.sent["ExchangeRequest"]
	nw.advance(8 * time.Second)
	if a.heartbeat.Sequence != before || a.sent["ExchangeRequest"] == sent {
		t.Errorf("beat %d then %d, %d exchanges", before, a.heartbeat.Sequence, a.sent["ExchangeRequest"]-sent)
	}
	if age := b.view.Get(a.ID()).Age(nw.now); age < 7*time.Second {
		t.Errorf("its peer takes it for %s old", age)
	}
	a.publishes(t, of(1))
	if a.heartbeat.Sequence != before+1 {
		t.Errorf("beat %d after %d", a.heartbeat.Sequence, before)
	}
	if _, err := a.Publish(nw.now, of(2)); !errors.Is(err, ErrHasty) || a.ownSummary.Full().Mean[0] != 1 || a.heartbeat.Sequence != before+1 {
		t.Errorf("at the same moment: %v", err)
	}
	nw.advance(time.Second)
	if _, err := a.Publish(nw.now, signature.Signature{Dimension: 1, Mean: []float32{float32(math.NaN())}, Histogram: []float32{1}, Count: 1}); err == nil || a.heartbeat.Sequence != before+1 {
		t.Errorf("no number: %v", err)
	}
	for range view.LadderLength + 1 {
		a.publishes(t, of(1))
	}
	if a.ownSummary.Full().Version != 1 || a.ownSummary.Full().Incarnation >= a.own.Incarnation {
		t.Error("a new ladder made a new signature")
	}
	a.step(func() { a.Leave(nw.now) })
	nw.advance(time.Second)
	if _, err := a.Publish(nw.now, of(1)); err == nil {
		t.Error("it publishes after its goodbye")
	}
}

// TestSignaturesSpread: every active peer has a distance soon, a change is told once, and what stands still is told to nobody.
func TestSignaturesSpread(t *testing.T) {
	nw := newNetwork(t, 12)
	nw.startServers(4)
	nw.waitFor(10*time.Second, nw.allAlive)
	told := func() (n int) {
		for _, a := range nw.nodes {
			n += a.signaturesSent
		}
		return n
	}
	for i, a := range nw.nodes {
		a.works()
		a.publishes(t, of(float64(i), 0))
	}
	nw.advance(12 * time.Second)
	distances := func() bool {
		for i, a := range nw.nodes {
			for k, b := range nw.nodes {
				d, ok := a.ownSummary.Distance(testutil.Must(a.entry(b)))
				r := math.Abs(float64(i-k)) / math.Sqrt2
				if i != k && (!ok || math.Abs(d-r/(1+r)/2) > 1e-6) {
					return false
				}
			}
		}
		return true
	}
	for _, a := range nw.nodes {
		for k, b := range nw.nodes {
			if a != b {
				if e := a.view.Get(b.ID()); e == nil || e.Summary == nil || e.Summary.Mean[0] != float32(k) {
					t.Errorf("%s holds %+v of %s", a.name, e, b.name)
				}
			}
		}
	}
	if !distances() {
		t.Error("the distances are wrong")
	}
	nw.advance(5 * time.Second)
	before := told()
	for range 20 {
		for i, a := range nw.nodes {
			a.publishes(t, of(float64(i), 0))
		}
		nw.advance(time.Second)
	}
	if n := told() - before; n > 0 {
		t.Errorf("%d tellings of what has not changed", n)
	}
	for k := range 40 { // a change each half second
		nw.nodes[0].publishes(t, of(0, float64(k)))
		nw.advance(450 * time.Millisecond)
	}
	if n := told() - before; n > 3*(20/2+1) {
		t.Errorf("40 changes in 20 s are told %d times to 3 peers", n)
	}
	nw.nodes[1].publishes(t, signature.Signature{})
	nw.advance(10 * time.Second)
	if _, ok := nw.nodes[0].ownSummary.Distance(testutil.Must(nw.nodes[0].entry(nw.nodes[1]))); ok {
		t.Error("no samples are at a distance")
	}
	if s := nw.nodes[0].Snapshot(nw.now); !s.Published || s.Signature.Count != 3 {
		t.Errorf("%+v", s)
	}
}

// entry is a node's record of a peer.
func (tn *testNode) entry(b *testNode) (*view.Entry, error) {
	if e := tn.view.Get(b.ID()); e != nil {
		return e, nil
	}
	return &view.Entry{}, nil
}

// TestLyingSignatures: a member tells what it likes of itself, one at a time, and nothing of others; older ones never come back.
func TestLyingSignatures(t *testing.T) {
	nw := newNetwork(t, 13)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a, liar, victim := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	tell := func(who *testNode, incarnation, version uint64, mean float64) {
		s := testutil.Must(who.sealSummary(signature.Statement{Incarnation: incarnation, Version: version, Signature: of(mean)}))
		a.step(func() { a.Receive(nw.now, liar.ID(), ExchangeRequest{Summary: s}) })
	}
	held := func(who *testNode) *view.Summary { return a.view.Get(who.ID()).Summary }
	tell(victim, 9, 9, 1)
	if held(victim) != nil || held(liar) != nil {
		t.Error("another's signature was taken")
	}
	tell(liar, 2, 2, 1)
	for _, old := range [][2]uint64{{2, 1}, {1, 9}, {2, 2}} {
		tell(liar, old[0], old[1], 5)
	}
	if s := held(liar); s == nil || s.Mean[0] != 1 {
		t.Errorf("an older one was taken: %+v", s)
	}
	for v := range uint64(1000) {
		tell(liar, 3, v+1, float64(v))
	}
	if s := held(liar); s.Version != 1000 || len(a.peerStates) > 10 {
		t.Errorf("version %d, %d attempts", s.Version, len(a.peerStates))
	}
	stranger := testutil.Identity("stranger").ID()
	s := testutil.Must(liar.sealSummary(signature.Statement{Incarnation: 9, Version: 9, Signature: of(1)}))
	a.step(func() { a.Receive(nw.now, stranger, ExchangeRequest{Summary: s}) })
	if a.view.Get(stranger) != nil || held(liar).Incarnation != 3 {
		t.Error("somebody who is not in the view has a signature")
	}
}

// What is due soon is done in the turn of a beat, and no more often for that.
func TestABeatTakesAlongWhatIsDue(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a := nw.nodes[0]
	nw.advance(5 * time.Second)
	a.nextExchange, a.nextRound = nw.now.Add(150*time.Millisecond), nw.now.Add(150*time.Millisecond)
	a.step(func() { a.coalesceTimers(nw.now) })
	if least := nw.now.Add(a.cfg.Interval); a.nextExchange.Before(least) || a.nextRound.Before(least) {
		t.Errorf("the next exchange is due in %s, the next look in %s", a.nextExchange.Sub(nw.now), a.nextRound.Sub(nw.now))
	}
	a.nextExchange = nw.now.Add(300 * time.Millisecond)
	due := a.nextExchange
	a.step(func() { a.coalesceTimers(nw.now) })
	if a.nextExchange != due {
		t.Error("an exchange that is not due soon was made")
	}
}

// TestWideSignaturesAreNotToldToOldNodes: they would refuse the whole message, and so hold its sender dead.
func TestWideSignaturesAreNotToldToOldNodes(t *testing.T) {
	nw := newNetwork(t, 13)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a, b, old := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	e := a.view.Get(old.ID())
	contact := *e.Contact
	contact.Features = 0
	e.Contact = &contact
	a.works()
	a.publishes(t, of(make([]float64, 1536)...))
	nw.advance(12 * time.Second)
	if s := b.view.Get(a.ID()).Summary; s == nil || s.Dimension != 1536 || !s.IsShort() {
		t.Errorf("a new node holds %+v", s)
	}
	if s := old.view.Get(a.ID()).Summary; s != nil {
		t.Errorf("an old node was told %+v", s)
	}
	if s := a.Receive(nw.now, old.ID(), SignatureRequest{}).(SignatureResponse); s.Full != nil {
		t.Error("an old node that asks is told")
	}
}
