package gossip

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// signSummary simulates signing a data signature.
func (tn *testNode) signSummary(s signature.Statement) (*view.Summary, error) {
	return view.NewSummary(s, pki.Envelope{Key: tn.identity.Key(), Payload: s.AppendBinary(nil)}), nil
}

// publishManually stops the node's timer heartbeats, so that only Publish produces them.
func (tn *testNode) publishManually() {
	tn.cfg.SignSummary, tn.nextHeartbeat = tn.signSummary, time.Time{}
}

// signatureOf returns a data signature of three samples with the given mean.
func signatureOf(mean ...float64) signature.Signature {
	return testutil.Must(signature.Of(mean, []float64{1, 2}, 3))
}

// mustPublish waits for PublishSpacing, and then publishes s.
func (tn *testNode) mustPublish(t *testing.T, s signature.Signature) {
	t.Helper()
	tn.nw.advance(PublishSpacing)
	tn.step(func() {
		if _, err := tn.Publish(tn.nw.now, s); err != nil {
			t.Fatal(err)
		}
	})
}

// A node whose application stops publishing grows stale, although it keeps exchanging. Each successful Publish
// produces exactly one heartbeat, and a failed one produces none.
func TestOnlyPublishProducesHeartbeats(t *testing.T) {
	nw := newNetwork(t, 11)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a, b := nw.nodes[0], nw.nodes[1]
	a.publishManually()
	a.mustPublish(t, signatureOf(1))
	before := a.heartbeat.Sequence
	sent := a.sent["ExchangeRequest"]
	nw.advance(8 * time.Second)
	if a.heartbeat.Sequence != before || a.sent["ExchangeRequest"] == sent {
		t.Errorf("without Publish: got heartbeat %d and %d exchanges, want heartbeat %d and some exchanges",
			a.heartbeat.Sequence, a.sent["ExchangeRequest"]-sent, before)
	}
	if age := b.view.Get(a.ID()).Age(nw.now); age < 7*time.Second {
		t.Errorf("heartbeat age at the peer: got %s, want at least 7s", age)
	}
	a.mustPublish(t, signatureOf(1))
	if a.heartbeat.Sequence != before+1 {
		t.Errorf("after one Publish: got heartbeat %d, want %d", a.heartbeat.Sequence, before+1)
	}

	// Publish fails if it comes too soon, or if the data signature is invalid.
	if _, err := a.Publish(nw.now, signatureOf(2)); !errors.Is(err, ErrHasty) || a.ownSummary.Full().Mean[0] != 1 || a.heartbeat.Sequence != before+1 {
		t.Errorf("a second Publish at once: got %v and heartbeat %d, want ErrHasty and no change", err, a.heartbeat.Sequence)
	}
	nw.advance(time.Second)
	if _, err := a.Publish(nw.now, signature.Signature{Dimension: 1, Mean: []float32{float32(math.NaN())}, Histogram: []float32{1}, Count: 1}); err == nil || a.heartbeat.Sequence != before+1 {
		t.Errorf("Publish with a NaN mean: got %v and heartbeat %d, want an error and %d", err, a.heartbeat.Sequence, before+1)
	}

	// Use up the hash chain. The unchanged data signature is not signed again for the new incarnation.
	for range view.HashChainLength + 1 {
		a.mustPublish(t, signatureOf(1))
	}
	if a.ownSummary.Full().Version != 1 || a.ownSummary.Full().Incarnation >= a.own.Incarnation {
		t.Errorf("got a data signature of version %d and incarnation %d, want version 1 and an incarnation before %d",
			a.ownSummary.Full().Version, a.ownSummary.Full().Incarnation, a.own.Incarnation)
	}
	a.step(func() { a.Leave(nw.now) })
	nw.advance(time.Second)
	if _, err := a.Publish(nw.now, signatureOf(1)); err == nil {
		t.Error("Publish succeeded after Leave")
	}
}

// Every node soon has each active peer's data signature and its divergence. An unchanged signature is not sent
// again, and changes are sent at a limited rate.
func TestSignaturesSpread(t *testing.T) {
	nw := newNetwork(t, 12)
	nw.startServers(4)
	nw.waitFor(10*time.Second, nw.allAlive)
	signaturesSent := func() (n int) {
		for _, a := range nw.nodes {
			n += a.signaturesSent
		}
		return n
	}
	for i, a := range nw.nodes {
		a.publishManually()
		a.mustPublish(t, signatureOf(float64(i), 0))
	}
	nw.advance(12 * time.Second)
	divergencesMatch := func() bool {
		for i, a := range nw.nodes {
			for k, b := range nw.nodes {
				got, ok := a.ownSummary.Divergence(testutil.Must(a.entryOf(b)))
				// The means of nodes i and k differ by i-k in one of two dimensions, and their histograms are equal.
				scaled := math.Abs(float64(i-k)) / math.Sqrt2
				if i != k && (!ok || math.Abs(got-scaled/(1+scaled)/2) > 1e-6) {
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
					t.Errorf("%s has for %s the entry %+v, want a data signature with the mean %d", a.name, b.name, e, k)
				}
			}
		}
	}
	if !divergencesMatch() {
		t.Error("a divergence is missing or does not match the difference of the means")
	}

	// Publish the same signatures again.
	nw.advance(5 * time.Second)
	before := signaturesSent()
	for range 20 {
		for i, a := range nw.nodes {
			a.mustPublish(t, signatureOf(float64(i), 0))
		}
		nw.advance(time.Second)
	}
	if n := signaturesSent() - before; n > 0 {
		t.Errorf("unchanged signatures were sent %d times, want 0", n)
	}

	// Change one signature twice a second. Each of the three peers is sent it at most every 2 s.
	for k := range 40 {
		nw.nodes[0].mustPublish(t, signatureOf(0, float64(k)))
		nw.advance(450 * time.Millisecond)
	}
	if n := signaturesSent() - before; n > 3*(20/2+1) {
		t.Errorf("40 changes in 20s were sent %d times to 3 peers, want at most %d", n, 3*(20/2+1))
	}

	// One node clears its data.
	nw.nodes[1].mustPublish(t, signature.Signature{})
	nw.advance(10 * time.Second)
	if _, ok := nw.nodes[0].ownSummary.Divergence(testutil.Must(nw.nodes[0].entryOf(nw.nodes[1]))); ok {
		t.Error("a peer without samples has a divergence")
	}
	if s := nw.nodes[0].Snapshot(nw.now); !s.Published || s.Signature.Count != 3 {
		t.Errorf("snapshot: got Published %t and %d samples, want true and 3", s.Published, s.Signature.Count)
	}
}

// entryOf returns the node's view entry for b, or an empty one. The error is always nil.
func (tn *testNode) entryOf(b *testNode) (*view.Entry, error) {
	if e := tn.view.Get(b.ID()); e != nil {
		return e, nil
	}
	return &view.Entry{}, nil
}

// A member can send any data signature for itself, but none for another member. A node keeps only the newest one,
// and none from a caller that is not in its view.
func TestOnlyNewerSignatureOfSenderIsAccepted(t *testing.T) {
	nw := newNetwork(t, 13)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a, liar, victim := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	// send has the liar send a data signature that owner has signed.
	send := func(owner *testNode, incarnation, version uint64, mean float64) {
		s := testutil.Must(owner.signSummary(signature.Statement{Incarnation: incarnation, Version: version, Signature: signatureOf(mean)}))
		a.step(func() { a.Receive(nw.now, liar.ID(), ExchangeRequest{Summary: s}) })
	}
	held := func(owner *testNode) *view.Summary { return a.view.Get(owner.ID()).Summary }
	send(victim, 9, 9, 1)
	if held(victim) != nil || held(liar) != nil {
		t.Error("a data signature was accepted from a member other than its owner")
	}
	send(liar, 2, 2, 1)
	for _, old := range [][2]uint64{{2, 1}, {1, 9}, {2, 2}} { // incarnation and version; none is newer than 2, 2
		send(liar, old[0], old[1], 5)
	}
	if s := held(liar); s == nil || s.Mean[0] != 1 {
		t.Errorf("after older versions: got the signature %+v, want the one with the mean 1", s)
	}
	for v := range uint64(1000) {
		send(liar, 3, v+1, float64(v))
	}
	if s := held(liar); s.Version != 1000 || len(a.peerStates) > 10 {
		t.Errorf("after 1000 versions: got version %d and %d peer states, want 1000 and at most 10", s.Version, len(a.peerStates))
	}
	unknown := testutil.Identity("stranger").ID()
	s := testutil.Must(liar.signSummary(signature.Statement{Incarnation: 9, Version: 9, Signature: signatureOf(1)}))
	a.step(func() { a.Receive(nw.now, unknown, ExchangeRequest{Summary: s}) })
	if a.view.Get(unknown) != nil || held(liar).Incarnation != 3 {
		t.Error("a data signature was accepted from a caller that is not in the view")
	}
}

// An exchange or maintenance round that is almost due is done together with a heartbeat, and the next one is a whole
// interval later. Work that is due later is not brought forward.
func TestTimersCoalesceWithHeartbeat(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(3)
	nw.waitFor(10*time.Second, nw.allAlive)
	a := nw.nodes[0]
	nw.advance(5 * time.Second)
	// An exchange may move by jitter times the interval, which is 200 ms.
	a.nextExchange, a.nextRound = nw.now.Add(150*time.Millisecond), nw.now.Add(150*time.Millisecond)
	a.step(func() { a.coalesceTimers(nw.now) })
	if least := nw.now.Add(a.cfg.Interval); a.nextExchange.Before(least) || a.nextRound.Before(least) {
		t.Errorf("the next exchange is in %s and the next round in %s, want at least %s for both",
			a.nextExchange.Sub(nw.now), a.nextRound.Sub(nw.now), a.cfg.Interval)
	}
	a.nextExchange = nw.now.Add(300 * time.Millisecond)
	due := a.nextExchange
	a.step(func() { a.coalesceTimers(nw.now) })
	if a.nextExchange != due {
		t.Error("an exchange that was due in 300ms was brought forward")
	}
}

func TestWideSignatureIsSentInShortForm(t *testing.T) {
	nw, a, b := convergedPair(t)
	a.publishManually()
	a.mustPublish(t, signatureOf(make([]float64, 1536)...))
	nw.advance(12 * time.Second)
	if s := b.view.Get(a.ID()).Summary; s == nil || s.Dimension != 1536 || !s.IsShort() {
		t.Errorf("the peer has the signature %+v, want the short form of dimension 1536", s)
	}
}
