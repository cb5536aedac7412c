package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// TestVainDigests: two nodes whose digests name what neither will pass on, or has place for, do not ask each other without end.
func TestVainDigests(t *testing.T) {
	for name, fill := range map[string]func(tn *testNode){
		"the dead": func(tn *testNode) {
			for i := range 50 {
				tn.putMember(tn.fakeMember(i), view.Dead)
			}
		},
		"the unheard": func(tn *testNode) {
			for i := range 50 {
				tn.putMember(tn.fakeMember(i), view.Unheard)
			}
		},
		"full views": func(tn *testNode) {
			for i := range view.MaxServers - 1 {
				tn.putMember(tn.fakeMember(i), view.Alive).Addresses = nil
			}
		},
	} {
		nw, a, b := convergedPair(t)
		fill(a)
		fill(b)
		nw.advance(20 * time.Second)
		for _, x := range []*testNode{a, b} {
			x.countRequests(time.Minute)
			if n := x.sent["ExchangeRequest"]; n > 60*5/2 {
				t.Errorf("%s: %s begins %d exchanges in a minute", name, x.name, n)
			}
		}
	}
}

// TestVainNominations: nominations that a peer has no use for are not sent to it again and again, and do not stand before those
// that it wants.
func TestVainNominations(t *testing.T) {
	nw, a, b := convergedPair(t)
	gone := testutil.Identity("gone")
	for range 300 {
		_, n, err := tokens.NewNomination(randomReader{nw.random}, gone, nw.genesis.Network(), nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
		if err != nil {
			t.Fatal(err)
		}
		a.disk.Nominations = append(a.disk.Nominations, tokens.Sealed{Nomination: n, Sealed: testutil.Must(n.Seal(gone))})
	}
	a.kill()
	a.start()
	nw.advance(10 * time.Second)
	b.countRequests(5 * time.Minute)
	if n := b.sent["NominationsRequest"]; n > 6 {
		t.Errorf("%d requests for nominations in 5 minutes", n)
	}
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: 30 * 24 * time.Hour, Uses: 1}))
	})
	for range 60 {
		nw.advance(time.Minute)
		if _, ok := b.Nomination(token.ID()); ok {
			return
		}
	}
	t.Error("within an hour a nomination did not come through")
}

// TestFloodOfContacts: a member that invents peers makes a node forget no address at which somebody lives, nor grow.
func TestFloodOfContacts(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range 2500 {
		a.step(func() { a.Receive(nw.now, b.ID(), PushRequest{Contacts: []*view.Contact{b.fakeMember(i)}}) })
		if i%100 == 0 {
			nw.advance(8 * time.Second)
		}
	}
	if len(a.cache.entries) != MaxReserve {
		t.Fatalf("%d in reserve: too few to show anything", len(a.cache.entries))
	}
	late := nw.addNode("late", nw.firstNode(), pki.Server)
	late.step(func() { late.Introduce(nw.now, a.ID(), []*view.Contact{a.Contact()}) })
	nw.advance(5 * time.Second)
	for _, x := range []*testNode{b, late} {
		if !a.cache.has(x.ID()) {
			t.Errorf("%s, which is alive, is not in the reserve", x.name)
		}
	}
}

// TestFloodOfCallers: calls of thousands of members leave no trace of them for long.
func TestFloodOfCallers(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range 20_000 {
		from := pki.ID(sha256.Sum256(fmt.Appendf(nil, "caller %d", i)))
		a.step(func() {
			a.Receive(nw.now, from, ExchangeRequest{Salt: 1, Digest: []view.Version{{Hash: uint32(i)}, {Hash: uint32(i) + 1}}, Hashes: Hashes{Nominations: 9}})
		})
		if i%1000 == 0 {
			nw.advance(time.Second)
		}
	}
	nw.advance(3 * time.Second)
	if len(a.peerStates) > 2*(view.MaxServers+view.MaxClients) || len(a.calls) > 10 || a.view.Get(b.ID()).State != view.Alive {
		t.Errorf("%d attempts, %d calls", len(a.peerStates), len(a.calls))
	}
}

// TestRevokedStaysRevoked: the lowest epoch of a peer is kept when the peer is dropped and another raises its own.
func TestRevokedStaysRevoked(t *testing.T) {
	nw, a, b := convergedPair(t)
	first, second := b.fakeMember(1), b.fakeMember(2)
	first.MinEpoch, second.MinEpoch = 5, 7
	tell := func(c *view.Contact) bool {
		a.Receive(nw.now, b.ID(), PushRequest{Contacts: []*view.Contact{c}})
		return a.Effects().Trust
	}
	if !tell(first) || a.Trust().MinEpoch[first.ID] != 5 {
		t.Error("a raised epoch makes no new trust")
	}
	a.view.Drop(first.ID)
	if !tell(second) || a.Trust().MinEpoch[first.ID] != 5 || a.Trust().MinEpoch[second.ID] != 7 {
		t.Errorf("trust is %v", a.Trust().MinEpoch)
	}
	if tell(b.fakeMember(3)) {
		t.Error("a contact that revokes nothing makes a new trust")
	}
}

// TestPastItsLifeIsNotPassedOn: a peer that lives on under a contact past its life is told to nobody (checkMessage looks on).
func TestPastItsLifeIsNotPassedOn(t *testing.T) {
	nw, a, b := convergedPair(t)
	c := b.fakeMember(1)
	c.NotAfter = nw.now.Add(2 * time.Second).Unix()
	e := a.putMember(c, view.Alive)
	e.BeatSequence = 1
	nw.advance(5 * time.Second)
	for _, from := range []*testNode{a, b} {
		late := nw.addNode("late of "+from.name, nw.firstNode(), pki.Server)
		late.step(func() { late.Introduce(nw.now, a.ID(), []*view.Contact{a.Contact()}) })
	}
	a.queue(nw.now, c.ID)
	nw.advance(10 * time.Second)
}

// TestLadderEnds: past 4,096 beats a node begins a new incarnation, and nobody notices.
func TestLadderEnds(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(checkInterval) // by then the order is told
	for _, a := range nw.nodes {
		a.events = nil
	}
	first := nw.nodes[0].own.Incarnation
	nw.advance((view.LadderLength + 60) * time.Second)
	for _, a := range nw.nodes {
		if a.own.Incarnation == first || a.heartbeat.Sequence > 100 || len(a.events) > 0 {
			t.Errorf("%s is at beat %d and was told %v", a.name, a.heartbeat.Sequence, a.events)
		}
	}
}

// TestNoChanceForALadder: where no new ladder can be made the old contact stands and no beat goes out that it does not prove.
func TestNoChanceForALadder(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(2)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b := nw.nodes[0], nw.nodes[1]
	nw.strict = false
	source, first := a.cfg.Secrets, a.own.Incarnation
	a.cfg.Secrets = broken{}
	nw.advance((view.LadderLength + 5) * time.Second)
	if a.own.Incarnation != first || a.heartbeat.Sequence != view.LadderLength || a.disk.Own.Incarnation != first {
		t.Fatalf("incarnation %d, beat %d, saved %+v", a.own.Incarnation, a.heartbeat.Sequence, a.disk.Own)
	}
	a.cfg.Secrets = source
	nw.advance(5 * time.Second)
	if e := b.view.Get(a.ID()); e.Incarnation == first || e.State != view.Alive {
		t.Errorf("its peer holds incarnation %d, %s", e.Incarnation, e.State)
	}
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, errors.New("no chance") }

// TestOldBeatsReviveNobody: a beat that is new here but past the limit already does not bring its peer back.
func TestOldBeatsReviveNobody(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.strict = false
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b, c := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	nw.partitioned = func(x, y *testNode) bool { return x == a || y == a }
	nw.advance(5 * time.Second)
	last := *b.view.Get(c.ID())
	c.kill()
	for _, age := range []time.Duration{11 * time.Second, 31 * time.Second} {
		a.view.Convict(nw.now, last.ID, "silent")
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{Contacts: []*view.Contact{last.Contact}, Beats: []IndexedBeat{{Contact: uint16(last.Sequence), Beat: view.Beat{Sequence: last.BeatSequence, Link: last.Beat(nw.now).Link, Age: age}}}})
		})
		if state := a.view.Get(last.ID).State; state != view.Dead {
			t.Errorf("a beat %s old made it %s", age, state)
		}
	}
}

// TestAnswersNobodyWaitsFor: an answer counts once, and one that was never asked for not at all.
func TestAnswersNobodyWaitsFor(t *testing.T) {
	_, a, b := convergedPair(t)
	a.exchange(a.nw.now, b.ID())
	send := a.Effects().Sends[0]
	if a.Fail(a.nw.now, send.Call, Unanswered); a.peerState(b.ID()).failures != 1 {
		t.Fatal("a failure is not counted")
	}
	a.Effects() // it asks again
	a.Fail(a.nw.now, send.Call, Unanswered)
	a.Reply(a.nw.now, send.Call, ExchangeResponse{})
	a.Reply(a.nw.now, 1<<60, ExchangeResponse{})
	if e := a.Effects(); a.peerState(b.ID()).failures != 1 || len(e.Sends)+len(e.Notices) > 0 {
		t.Errorf("an answer that came too late does %+v", e)
	}
}

// TestLeftIsStill: a node that said goodbye begins nothing any more, whatever comes in.
func TestLeftIsStill(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, b, c := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	a.step(func() {
		a.sendProbe(nw.now, a.view.Get(c.ID()))
		a.Leave(nw.now)
	})
	a.sent, a.advances = map[string]int{}, 0
	last := a.lastCall
	for i := range 50 {
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{Contacts: []*view.Contact{b.fakeMember(i)}})
			a.Receive(nw.now, b.ID(), HintRequest{Hints: []Hint{liveness.HintOf(a.view.Get(c.ID()), i%2 > 0)}})
			a.Fail(nw.now, last, Unanswered)
		})
		nw.advance(time.Second)
	}
	if len(a.sent) > 0 || a.advances > 200 {
		t.Errorf("it sends %v in %d turns", a.sent, a.advances)
	}
}

// TestDeclinedWaits: a peer that has enough active ones is not asked again after the next exchange, but after a while.
func TestDeclinedWaits(t *testing.T) {
	nw, a, b := convergedPair(t)
	a.deactivate(b.ID())
	a.join(nw.now, b.ID())
	a.Reply(nw.now, a.lastCall, JoinResponse{Contact: b.Contact()})
	a.exchange(nw.now, b.ID())
	a.Reply(nw.now, a.lastCall, ExchangeResponse{})
	a.Effects()
	if a.Active(b.ID()) || a.peerState(b.ID()).next.Sub(nw.now) < firstRetry/2 {
		t.Errorf("active: %t, asked again after %s", a.Active(b.ID()), a.peerState(b.ID()).next.Sub(nw.now))
	}
}

// TestPeersKnowWhenALeafEnds, also without a connection that shows it: the contact tells the end of the leaf in use, and not that of one minted now.
func TestPeersKnowWhenALeafEnds(t *testing.T) {
	nw, a, b := convergedPair(t)
	nw.advance(5 * time.Second)
	a.step(func() { testutil.Must(a.Rotate(nw.now)) })
	ends := nw.now.Add(24 * time.Hour).Unix()
	nw.advance(5 * time.Second)
	a.step(func() { a.Leave(nw.now) }) // another contact with the same leaf
	nw.advance(5 * time.Second)
	if got := b.view.Get(a.ID()); !got.Left || got.LeafEnds != ends {
		t.Errorf("the peer holds %d for the end, it is %d (left %v)", got.LeafEnds, ends, got.Left)
	}
}

// TestLeafRefused: a refused leaf is a reason for a new epoch to a node that nobody has answered since its epoch began, and now and
// then only. So one liar among peers that answer causes nothing.
func TestLeafRefused(t *testing.T) {
	nw, a, b := convergedPair(t)
	epoch := a.Epoch()
	refuse := func() { a.step(func() { a.LeafRefused(nw.now) }) }
	refuse()
	if a.Epoch() != epoch {
		t.Fatal("peers answer, and a refusal began an epoch")
	}
	nw.advance(5 * time.Second)
	a.step(func() { testutil.Must(a.Rotate(nw.now)) })
	epoch = a.Epoch()
	for range 100 {
		refuse()
	}
	if got := a.Epoch(); got != epoch+1 {
		t.Fatalf("100 refusals at once: from epoch %d to %d", epoch, got)
	}
	nw.advance(5 * time.Second)
	refuse()
	if got := a.Epoch(); got != epoch+1 {
		t.Fatalf("peers answer again, and a refusal began epoch %d after %d", got, epoch+1)
	}
	nw.advance(5 * time.Second)
	if got := b.view.Get(a.ID()).Epoch; got != a.Epoch() {
		t.Errorf("the peer holds epoch %d, it is %d", got, a.Epoch())
	}
	a.step(func() { a.Leave(nw.now) })
	a.renewal.accepted = false
	refuse()
	if a.Epoch() != epoch+1 {
		t.Error("a node that has left began an epoch")
	}
}

// TestBeatsOfOneMessageAreBounded: what false beats cost is taken from the message that they came in. A true one behind too many of
// them is not heard from there, and is heard from the next.
func TestBeatsOfOneMessageAreBounded(t *testing.T) {
	nw, a, b := convergedPair(t)
	const dear = maxHashes / view.LadderLength
	var contacts []*view.Contact
	var lies []IndexedBeat
	for i := range dear {
		c := a.fakeMember(i)
		b.putMember(c, view.Alive)
		contacts = append(contacts, c)
		lies = append(lies, IndexedBeat{Index: i, Contact: uint16(c.Sequence), Beat: view.Beat{Sequence: view.LadderLength}})
	}
	tell := func(lies []IndexedBeat) (heard bool) {
		a.timerHeartbeat(nw.now)
		own := IndexedBeat{Index: len(lies), Contact: uint16(a.Contact().Sequence), Beat: a.Beat(nw.now)}
		req := PushRequest{Contacts: append(slices.Clone(contacts[:len(lies)]), a.Contact()), Beats: append(slices.Clone(lies), own)}
		b.step(func() { b.Receive(nw.now, a.ID(), req) })
		return b.view.Get(a.ID()).BeatSequence == own.Sequence
	}
	if !tell(lies[:dear-1]) {
		t.Errorf("a true beat behind %d lies is not heard", dear-1)
	}
	if tell(lies) {
		t.Errorf("%d lies cost as much as they like", dear)
	}
	if !tell(nil) {
		t.Error("nor is it from the next message")
	}
}

// TestFirstAddressesAreSavedAtOnce: a node that has met few members and is killed knows more than half of them when it starts again, and after
// a while all.
func TestFirstAddressesAreSavedAtOnce(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range 2 * fewAddresses {
		c := a.fakeMember(i)
		b.step(func() { b.Receive(nw.now, a.ID(), PushRequest{Contacts: []*view.Contact{c}}) })
		known, saved := len(b.cache.entries), len(b.disk.Reserve)
		if few := known < 2*fewAddresses; few && 2*saved <= known {
			t.Errorf("of %d addresses %d are on disk", known, saved)
		}
	}
	nw.advance(2 * saveSpacing)
	if known, saved := len(b.cache.entries), len(b.disk.Reserve); saved != known {
		t.Errorf("of %d addresses %d are on disk after a while", known, saved)
	}
}
