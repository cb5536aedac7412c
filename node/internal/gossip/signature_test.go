package gossip

import (
	"errors"
	"math"
	"slices"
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

var start = time.Unix(1_800_000_000, 0)

func sign(s signature.Statement) (*view.Summary, error) {
	return view.NewSummary(s, pki.Envelope{Payload: s.AppendBinary(nil)}), nil
}

// next publishes a data signature of three samples with the given mean.
func next(t *testing.T, o PublishedSignature, mean ...float64) PublishedSignature {
	t.Helper()
	s, err := signature.Of(mean, []float64{1, 2}, 3)
	if err != nil {
		t.Fatal(err)
	}
	if o, err = o.Next(s, 7, sign); err != nil {
		t.Fatal(err)
	}
	return o
}

// Only a changed data signature gets a new version. Peers are sent its short form, and a failure to sign changes
// nothing.
func TestOnlyChangedContentIsSigned(t *testing.T) {
	first := next(t, PublishedSignature{}, 1)
	if next(t, first, 1) != first {
		t.Error("an unchanged data signature was signed again")
	}
	second := next(t, first, make([]float64, 2*signature.ShortMean)...)
	if first.Full().Version != 1 || second.Full().Version != 2 || second.Full().IsShort() {
		t.Errorf("published %+v, then %+v; want versions 1 and 2, the second in full", first.Full(), second.Full())
	}
	var newPeer SentSignature
	if sent := second.For(start, &newPeer); sent == nil || !sent.IsShort() || sent.Version != 2 {
		t.Errorf("sent %+v, want the short form of version 2", sent)
	}
	signErr := errors.New("too long")
	after, err := second.Next(signature.Signature{}, 7, func(signature.Statement) (*view.Summary, error) { return nil, signErr })
	if after != second || !errors.Is(err, signErr) {
		t.Errorf("after a failure to sign: got error %v, want the signer's error and an unchanged summary", err)
	}
}

// countSends returns how often a summary is sent to a peer within a minute, with ten messages per second. The function
// ownAt returns the node's summary at each message. With accepts, the peer reports holding what it was sent.
func countSends(ownAt func(i int) PublishedSignature, to *SentSignature, accepts bool) (n int) {
	for i := range 600 {
		if sent := ownAt(i).For(start.Add(time.Duration(i)*100*time.Millisecond), to); sent != nil {
			n++
			if accepts {
				to.Holds = sent.Hash
			}
		}
	}
	return n
}

// A peer is sent a summary once if it accepts it, and with a growing backoff if it does not. A summary that keeps
// changing is sent once per spacing, which is 30 times a minute.
func TestSummariesAreRateLimited(t *testing.T) {
	same := next(t, PublishedSignature{}, 1)
	changing := func(i int) PublishedSignature { return next(t, same, float64(i)) }
	if n := countSends(func(int) PublishedSignature { return PublishedSignature{} }, &SentSignature{}, true); n != 0 {
		t.Errorf("without a summary: got %d sends, want 0", n)
	}
	if n := countSends(func(int) PublishedSignature { return same }, &SentSignature{}, true); n != 1 {
		t.Errorf("to a peer that accepts it: got %d sends, want 1", n)
	}
	if n := countSends(func(int) PublishedSignature { return same }, &SentSignature{}, false); n < 2 || n > 6 {
		t.Errorf("to a peer that never accepts it: got %d sends in a minute, want 2 to 6", n)
	}
	if n := countSends(changing, &SentSignature{}, true); n != 30 {
		t.Errorf("of a summary that keeps changing: got %d sends in a minute, want 30", n)
	}
}

func TestCompare(t *testing.T) {
	counted := func(hash, count uint64) DataContent { return DataContent{Hash: hash, Count: count, Counted: true} }
	for _, test := range []struct {
		name      string
		own, peer DataContent
		want      Sync
	}{
		{"equal hashes", counted(7, 3), counted(7, 3), SyncSame},
		{"equal hashes and an outdated count", counted(7, 3), counted(7, 2), SyncSame},
		{"equal counts", counted(7, 3), counted(8, 3), SyncDifferent},
		{"an empty peer", counted(7, 3), counted(0, 0), SyncDifferent},
		{"a peer without a hash", counted(7, 3), counted(0, 3), SyncUnknown},
		{"a peer without a data signature", counted(7, 3), DataContent{}, SyncUnknown},
		{"two empty nodes", counted(0, 0), counted(0, 0), SyncUnknown},
	} {
		if got, reversed := CompareData(test.own, test.peer), CompareData(test.peer, test.own); got != test.want || reversed != test.want {
			t.Errorf("%s: got %s and, reversed, %s; want %s", test.name, got, reversed, test.want)
		}
	}
}

func TestOverall(t *testing.T) {
	for want, lists := range map[Sync][][]Sync{
		SyncSame:      {{SyncSame}, {SyncOff, SyncSame, SyncSame}},
		SyncDifferent: {{SyncDifferent}, {SyncSame, SyncUnknown, SyncDifferent, SyncOff}},
		SyncUnknown:   {nil, {SyncOff}, {SyncSame, SyncUnknown}},
	} {
		for _, active := range lists {
			if got := OverallSync(active); got != want {
				t.Errorf("Overall(%v) = %s, want %s", active, got, want)
			}
		}
	}
}

// replicatingNetwork returns three idle nodes with the same hash. All but the last one replicate.
func replicatingNetwork(t *testing.T) (nw *testNetwork, observer, same, off *testNode) {
	t.Helper()
	nw = convergedNetwork(t, 3, 3, time.Second)
	for i, n := range nw.nodes {
		n.step(func() {
			n.Hold(7)
			n.Give(i < 2)
		})
	}
	nw.advance(3 * time.Minute)
	observer = nw.nodes[0]
	if got := observer.overallDataSync(); got != SyncSame {
		t.Fatalf("the verdict is %s, want same", got)
	}
	return nw, observer, nw.nodes[1], nw.nodes[2]
}

// A verdict of same needs a current report from every active peer, because an old one may be from before the peer
// turned replication on or lost its data.
func TestOutdatedDataReportsProveNothing(t *testing.T) {
	for name, outdate := range map[string]func(nw *testNetwork, observer, peer *testNode){
		"became active again": func(_ *testNetwork, observer, peer *testNode) {
			observer.deactivate(peer.ID())
			observer.activate(peer.ID())
		},
		"restarted": func(nw *testNetwork, observer, peer *testNode) {
			record := *peer.ownRecord
			record.Sequence++
			record.Epoch++
			record.Incarnation++
			observer.storeRecord(nw.now, &record)
		},
		"last spoke before a change that the others have": func(nw *testNetwork, observer, _ *testNode) {
			observer.Hold(8)
			observer.takeDataReport(nw.nodes[1].ID(), true, 8)
		},
		"is late": func(_ *testNetwork, observer, peer *testNode) { observer.view.Get(peer.ID()).State = view.Late },
	} {
		nw, observer, _, off := replicatingNetwork(t)
		outdate(nw, observer, off)
		if got := observer.overallDataSync(); got != SyncUnknown {
			t.Errorf("after a peer %s, the verdict is %s, want unknown", name, got)
		}
	}
}

// A peer that stops responding holds up the verdict until it answers, is dead, or turns out to be merely unreachable.
func TestSuspendedPeerIsAwaited(t *testing.T) {
	type cut func(from, to, observer, peer *testNode) bool
	frozen := func(from, to, _, peer *testNode) bool { return from == peer || to == peer }
	apart := func(from, to, observer, peer *testNode) bool {
		return from == observer && to == peer || from == peer && to == observer
	}
	for name, c := range map[string]struct {
		cut     cut
		returns bool
		state   view.State // of the peer, once the verdict is same
	}{
		"dies":           {cut: frozen, state: view.Dead},
		"answers":        {cut: frozen, returns: true, state: view.Alive},
		"is unreachable": {cut: apart, state: view.Alive},
	} {
		t.Run(name, func(t *testing.T) {
			nw, observer, other, peer := replicatingNetwork(t)
			nw.partitioned = func(from, to *testNode) bool { return c.cut(from, to, observer, peer) }
			observer.Hold(8)
			other.Hold(8)
			observer.takeDataReport(other.ID(), true, 8)

			observer.step(func() { observer.unreached(nw.now, peer.ID()) })
			if got := observer.overallDataSync(); got != SyncUnknown {
				t.Fatalf("after the suspension, the verdict is %s, want unknown", got)
			}

			if c.returns {
				nw.partitioned = func(_, _ *testNode) bool { return false }
			}
			nw.waitFor(time.Minute, func() string {
				if got := observer.overallDataSync(); got != SyncSame {
					return "the verdict is " + string(got)
				}
				return ""
			})
			if got := observer.stateOf(peer.ID()); got != c.state {
				t.Errorf("the verdict became same while the peer was %s, want %s", got, c.state)
			}
		})
	}
}

// A peer that has not confirmed the set of alive members still prevents convergence after its suspension.
func TestSuspendedPeerPreventsConvergence(t *testing.T) {
	nw, observer, _, peer := replicatingNetwork(t)
	observer.view.Get(peer.ID()).AliveHash++
	observer.step(func() { observer.unreached(nw.now, peer.ID()) })

	if got, want := observer.Snapshot(nw.now).Disagree, []pki.ID{peer.ID()}; !slices.Equal(got, want) {
		t.Errorf("the peers that disagree are %v, want %v", got, want)
	}
}

// Peers learn at once that a node has turned replication on, although exchanges are rare in an idle network.
func TestTurningReplicationOnIsAnnounced(t *testing.T) {
	for name, turnOn := range map[string]func(n *testNode){
		"Give": func(n *testNode) { n.Give(true) },
		"Give during an exchange": func(n *testNode) {
			n.announceGiving(n.nw.now)
			n.runEarlyExchanges(n.nw.now)
			n.Give(true)
			n.runEarlyExchanges(n.nw.now)
		},
		"Configure": func(n *testNode) {
			settings := n.cfg.Settings
			settings.Gives = true
			if err := n.Configure(n.nw.now, settings); err != nil {
				t.Fatal(err)
			}
		},
	} {
		nw, first, second, off := replicatingNetwork(t)
		if got := off.overallDataSync(); got != SyncOff {
			t.Errorf("the verdict of a node that does not replicate is %s, want off", got)
		}
		off.step(func() { turnOn(off) })
		nw.advance(300 * time.Millisecond)
		for _, observer := range []*testNode{first, second} {
			if got := observer.dataSync(observer.view.Get(off.ID())); got != SyncSame {
				t.Errorf("after %s, %s considers the peer %s, want same", name, observer.name, got)
			}
		}
	}
}

// The data signature of a peer that is not active is not updated, so it yields neither a divergence nor a warning about
// its dimension.
func TestInactivePeersAreNotCompared(t *testing.T) {
	nw, observer, alike, wider := replicatingNetwork(t)
	means := [][]float64{{1}, {2}, {1, 2}}
	nw.advance(500 * time.Millisecond) // away from the last automatic heartbeat
	for range 10 {
		for i, n := range nw.nodes {
			n.publishManually()
			n.mustPublish(t, signatureOf(means[i]...))
		}
		nw.advance(time.Second)
	}
	compared := func() (hasDivergence, hasOtherDimension bool) {
		_, hasDivergence = observer.divergence(observer.view.Get(alike.ID()))
		_, others := observer.OtherDimensions()
		return hasDivergence, len(others) > 0
	}
	if divergence, dimension := compared(); !divergence || !dimension {
		t.Fatalf("active peers: got a divergence %t and another dimension %t, want both", divergence, dimension)
	}
	observer.deactivate(alike.ID())
	observer.deactivate(wider.ID())
	if divergence, dimension := compared(); divergence || dimension {
		t.Errorf("inactive peers: got a divergence %t and another dimension %t, want neither", divergence, dimension)
	}
	observer.view.Get(alike.ID()).State = view.Dead
	if divergence, _ := compared(); !divergence {
		t.Error("a dead peer has lost its last divergence")
	}
}

// A client-mode node does not replicate, whatever its settings and its peers' hashes.
func TestClientIsNeverInSync(t *testing.T) {
	nw, observer, _, _ := replicatingNetwork(t)
	client := nw.addNode("client", observer, pki.Client)
	client.step(func() {
		client.Hold(7)
		client.Give(true)
	})
	nw.advance(10 * time.Second)
	if got := client.overallDataSync(); got != SyncOff {
		t.Errorf("the verdict is %s, want off", got)
	}
}
