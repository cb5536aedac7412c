package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Two nodes have different digests, because each lists peers that it will not pass on or that the other has no
// space for. They must not keep starting early exchanges.
func TestIrreconcilableDigestsCauseNoExchangeLoop(t *testing.T) {
	for name, fill := range map[string]func(tn *testNode){
		"dead peers": func(tn *testNode) {
			for i := range 50 {
				tn.putMember(tn.fakeMember(i), view.Dead)
			}
		},
		"unheard peers": func(tn *testNode) {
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
			const maxExchanges = 60 * 5 / 2 // 2.5 times the regular one per second
			if n := x.sent["ExchangeRequest"]; n > maxExchanges {
				t.Errorf("%s: %s started %d exchanges in a minute, want at most %d", name, x.name, n, maxExchanges)
			}
		}
	}
}

// A node holds 300 nominations of an unknown nominator, which its peer has no use for. The peer rarely pulls them
// again, and they do not block a new nomination.
func TestUselessNominationsAreNotPulledRepeatedly(t *testing.T) {
	nw, a, b := convergedPair(t)
	unknownNominator := testutil.Identity("gone")
	for range 300 {
		_, n, err := records.NewNomination(randomReader{nw.random}, unknownNominator, nw.genesis.Network(), nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
		if err != nil {
			t.Fatal(err)
		}
		a.disk.Nominations = append(a.disk.Nominations, records.SignedNomination{Nomination: n, Envelope: testutil.Must(n.Sign(unknownNominator))})
	}
	a.kill()
	a.start() // loads the nominations from its disk
	nw.advance(10 * time.Second)
	b.countRequests(5 * time.Minute)
	// A pull that brings nothing is repeated once per emptySyncSpacing, which is a minute.
	if n := b.sent["NominationsRequest"]; n > 6 {
		t.Errorf("got %d pulls of nominations in 5 minutes, want at most 6", n)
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
	t.Error("the new nomination did not reach the peer within an hour")
}

// A member that invents peers can neither grow a node's address cache beyond its limit nor keep live members out of it.
func TestFloodOfMemberRecordsDisplacesNoLiveAddress(t *testing.T) {
	nw, a, b := convergedPair(t)
	// b invents more members than the cache holds.
	for i := range 2500 {
		a.step(func() { a.Receive(nw.now, b.ID(), PushRequest{MemberRecords: []*view.MemberRecord{b.fakeMember(i)}}) })
		if i%100 == 0 {
			nw.advance(8 * time.Second)
		}
	}
	if len(a.cache.entries) != MaxCachedAddresses {
		t.Fatalf("the flood did not fill the address cache: got %d entries, want %d", len(a.cache.entries), MaxCachedAddresses)
	}

	// A real member joins after the cache has filled up.
	late := nw.addNode("late", nw.firstNode(), pki.Server)
	late.step(func() { late.Introduce(nw.now, a.ID(), []*view.MemberRecord{a.MemberRecord()}) })
	nw.advance(5 * time.Second)
	for _, x := range []*testNode{b, late} {
		if !a.cache.has(x.ID()) {
			t.Errorf("%s is alive but not in the address cache", x.name)
		}
	}
}

// A node soon drops the state that calls from thousands of unknown members create.
func TestFloodOfCallersLeavesLittleState(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range 20_000 {
		from := pki.ID(sha256.Sum256(fmt.Appendf(nil, "caller %d", i)))
		a.step(func() {
			// The digest and the hash differ from the node's own, so the request leaves state behind.
			a.Receive(nw.now, from, ExchangeRequest{Salt: 1, Digest: []view.Version{{Hash: uint32(i)}, {Hash: uint32(i) + 1}}, Hashes: Hashes{Nominations: 9}})
		})
		if i%1000 == 0 {
			nw.advance(time.Second)
		}
	}
	nw.advance(3 * time.Second)
	if len(a.peerStates) > 2*(view.MaxServers+view.MaxClients) || len(a.calls) > 10 || a.view.Get(b.ID()).State != view.Alive {
		t.Errorf("got %d peer states and %d calls, and b is %s; want at most %d and 10, and alive",
			len(a.peerStates), len(a.calls), a.stateOf(b.ID()), 2*(view.MaxServers+view.MaxClients))
	}
}

// A peer's minimum certificate epoch is kept after the peer is dropped from the view, even when another peer's
// revocation rebuilds the trust data.
func TestMinEpochOutlivesDroppedPeer(t *testing.T) {
	nw, a, b := convergedPair(t)
	first, second := b.fakeMember(1), b.fakeMember(2)
	first.MinEpoch, second.MinEpoch = 5, 7
	pushChangesTrust := func(c *view.MemberRecord) bool {
		a.Receive(nw.now, b.ID(), PushRequest{MemberRecords: []*view.MemberRecord{c}})
		return a.Effects().Trust
	}
	if !pushChangesTrust(first) || a.Trust().MinEpoch[first.ID] != 5 {
		t.Errorf("the first revocation did not update the trust data: got the minimum epoch %d, want 5",
			a.Trust().MinEpoch[first.ID])
	}
	a.view.Drop(first.ID)
	if !pushChangesTrust(second) || a.Trust().MinEpoch[first.ID] != 5 || a.Trust().MinEpoch[second.ID] != 7 {
		t.Errorf("the second revocation: got the minimum epochs %v, want Effects.Trust with 5 and 7", a.Trust().MinEpoch)
	}
	if pushChangesTrust(b.fakeMember(3)) {
		t.Error("a member record that revokes nothing set Effects.Trust")
	}
}

// A live peer's expired member record is sent neither to new members nor in a push. The harness checks every
// outgoing message for that, in checkMessage.
func TestExpiredMemberRecordIsNotPassedOn(t *testing.T) {
	nw, a, b := convergedPair(t)
	c := b.fakeMember(1)
	c.NotAfter = nw.now.Add(2 * time.Second).Unix()
	e := a.putMember(c, view.Alive)
	e.HeartbeatSequence = 1
	nw.advance(5 * time.Second) // the record expires
	// Two new members join through a.
	for _, from := range []*testNode{a, b} {
		late := nw.addNode("late of "+from.name, nw.firstNode(), pki.Server)
		late.step(func() { late.Introduce(nw.now, a.ID(), []*view.MemberRecord{a.MemberRecord()}) })
	}
	a.queue(nw.now, c.ID) // schedules a push of the expired record
	nw.advance(10 * time.Second)
}

// After 4,096 heartbeats, a node starts a new incarnation with a new hash chain. No node emits an event for it.
func TestExhaustedHashChainStartsNewIncarnation(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(checkInterval) // wait for the query order event
	for _, a := range nw.nodes {
		a.events = nil
	}
	first := nw.nodes[0].own.Incarnation // the same for all nodes, which started together
	nw.advance((view.HashChainLength + 60) * time.Second)
	for _, a := range nw.nodes {
		// The new hash chain has been in use for about 60 heartbeats.
		if a.own.Incarnation == first || a.heartbeat.Sequence > 100 || len(a.events) > 0 {
			t.Errorf("%s has incarnation %d, heartbeat %d and the events %v, want an incarnation other than %d, at most 100 and none",
				a.name, a.own.Incarnation, a.heartbeat.Sequence, a.events, first)
		}
	}
}

// If the random source fails when a new hash chain is needed, the node keeps its member record and sends no heartbeat
// that the record cannot verify. It recovers when the source does.
func TestHeartbeatsStopWithoutRandomnessForHashChain(t *testing.T) {
	nw := newNetwork(t, 6)
	nw.startServers(2)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b := nw.nodes[0], nw.nodes[1]
	nw.strict = false
	source := a.cfg.Secrets
	first := a.own.Incarnation
	a.cfg.Secrets = failingReader{}
	nw.advance((view.HashChainLength + 5) * time.Second) // uses up the hash chain
	if a.own.Incarnation != first || a.heartbeat.Sequence != view.HashChainLength || a.disk.Own.Incarnation != first {
		t.Fatalf("got incarnation %d, heartbeat %d and the saved counters %+v, want incarnation %d and heartbeat %d",
			a.own.Incarnation, a.heartbeat.Sequence, a.disk.Own, first, view.HashChainLength)
	}
	a.cfg.Secrets = source
	nw.advance(5 * time.Second)
	if e := b.view.Get(a.ID()); e.Incarnation == first || e.State != view.Alive {
		t.Errorf("the peer lists the node as %s in incarnation %d, want alive in a new one", e.State, e.Incarnation)
	}
}

// failingReader is a random source that always fails.
type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errors.New("no chance") }

// A heartbeat that is new to this node, but already older than the failure threshold, does not revive a dead peer.
func TestStaleHeartbeatRevivesNoPeer(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.strict = false
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	a, b, c := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	// Cut a off, so that b gets heartbeats of c that a lacks.
	nw.partitioned = func(x, y *testNode) bool { return x == a || y == a }
	nw.advance(5 * time.Second)
	last := *b.view.Get(c.ID())
	c.kill()
	for _, age := range []time.Duration{11 * time.Second, 31 * time.Second} {
		a.view.Convict(nw.now, last.ID, "silent") // marks c as dead
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{
				MemberRecords: []*view.MemberRecord{last.MemberRecord},
				Heartbeats: []IndexedHeartbeat{{
					RecordSequence: uint16(last.Sequence),
					Heartbeat:      view.Heartbeat{Sequence: last.HeartbeatSequence, Link: last.Heartbeat(nw.now).Link, Age: age},
				}},
			})
		})
		if state := a.view.Get(last.ID).State; state != view.Dead {
			t.Errorf("after a heartbeat of age %s, the peer is %s, want dead", age, state)
		}
	}
}

// Only the first result of a call counts, and the result of a call that was never made is ignored.
func TestDuplicateAndUnknownCallResultsAreIgnored(t *testing.T) {
	_, a, b := convergedPair(t)
	a.exchange(a.nw.now, b.ID())
	send := a.Effects().Sends[0]
	a.Fail(a.nw.now, send.Call, Unanswered)
	if a.peerState(b.ID()).failures != 1 {
		t.Fatalf("got %d failures after the first one, want 1", a.peerState(b.ID()).failures)
	}
	a.Effects() // discard the retry
	a.Fail(a.nw.now, send.Call, Unanswered)
	a.Reply(a.nw.now, send.Call, ExchangeResponse{})
	a.Reply(a.nw.now, 1<<60, ExchangeResponse{}) // no call has this number
	if e := a.Effects(); a.peerState(b.ID()).failures != 1 || len(e.Sends)+len(e.Events) > 0 {
		t.Errorf("got %d failures and the effects %+v, want 1 and no sends or events", a.peerState(b.ID()).failures, e)
	}
}

// A node that has left starts no calls and rarely wakes up, whatever it receives.
func TestNodeSendsNothingAfterLeave(t *testing.T) {
	nw := convergedNetwork(t, 3, 3, 5*time.Second)
	a, b, c := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	a.step(func() {
		a.sendProbe(nw.now, a.view.Get(c.ID()))
		a.Leave(nw.now)
	})
	a.sent, a.advances = map[string]int{}, 0
	lastCall := a.lastCall
	// On a running node, a new member record, a hint and a failed call would each cause calls.
	for i := range 50 {
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{MemberRecords: []*view.MemberRecord{b.fakeMember(i)}})
			a.Receive(nw.now, b.ID(), HintRequest{Hints: []Hint{liveness.HintOf(a.view.Get(c.ID()), i%2 > 0)}})
			a.Fail(nw.now, lastCall, Unanswered)
		})
		nw.advance(time.Second)
	}
	if len(a.sent) > 0 || a.advances > 200 {
		t.Errorf("after the leave, the node sent %v in %d turns, want nothing in at most 200", a.sent, a.advances)
	}
}

// A peer that declined to be an active peer is asked again only after a backoff, which a successful exchange does
// not reset.
func TestDeclinedJoinIsRetriedAfterBackoff(t *testing.T) {
	nw, a, b := convergedPair(t)
	a.deactivate(b.ID())
	a.join(nw.now, b.ID())
	a.Reply(nw.now, a.lastCall, JoinResponse{MemberRecord: b.MemberRecord()}) // Active is false, so b declines
	a.exchange(nw.now, b.ID())
	a.Reply(nw.now, a.lastCall, ExchangeResponse{})
	a.Effects()
	// With jitter, the backoff is at least half of firstRetry.
	if a.Active(b.ID()) || a.peerState(b.ID()).next.Sub(nw.now) < firstRetry/2 {
		t.Errorf("got active %t and a retry in %s, want false and at least %s",
			a.Active(b.ID()), a.peerState(b.ID()).next.Sub(nw.now), firstRetry/2)
	}
}

// Peers learn when a node's certificate expires from its member record, without a connection. A later record has
// the expiry of the certificate in use, not that of one issued at the time of the record.
func TestMemberRecordCarriesCertificateExpiry(t *testing.T) {
	nw, a, b := convergedPair(t)
	nw.advance(5 * time.Second)
	a.step(func() { testutil.Must(a.Rotate(nw.now)) })
	ends := nw.now.Add(24 * time.Hour).Unix() // the CertificateLife of a test node
	nw.advance(5 * time.Second)
	a.step(func() { a.Leave(nw.now) }) // a new member record with the same certificate
	nw.advance(5 * time.Second)
	if got := b.view.Get(a.ID()); !got.Left || got.CertificateEnds != ends {
		t.Errorf("the peer has the expiry %d and left %t, want %d and true", got.CertificateEnds, got.Left, ends)
	}
}

// A rejected certificate causes a rotation only if no peer has accepted a call in the current epoch, and rotations
// are rate-limited. One lying peer among working ones thus causes none.
func TestRejectedCertificateRotatesOnlyIfNoPeerAcceptsIt(t *testing.T) {
	nw, a, b := convergedPair(t)
	epoch := a.Epoch()
	reject := func() { a.step(func() { a.CertificateRefused(nw.now) }) }
	reject()
	if a.Epoch() != epoch {
		t.Fatalf("a rejection while peers accept calls: got epoch %d, want %d", a.Epoch(), epoch)
	}
	nw.advance(5 * time.Second)
	a.step(func() { testutil.Must(a.Rotate(nw.now)) })
	epoch = a.Epoch()
	for range 100 {
		reject()
	}
	if got := a.Epoch(); got != epoch+1 {
		t.Fatalf("100 rejections right after a rotation: got epoch %d, want %d", got, epoch+1)
	}
	nw.advance(5 * time.Second)
	reject()
	if got := a.Epoch(); got != epoch+1 {
		t.Fatalf("a rejection after peers accepted the new certificate: got epoch %d, want %d", got, epoch+1)
	}
	nw.advance(5 * time.Second)
	if got := b.view.Get(a.ID()).Epoch; got != a.Epoch() {
		t.Errorf("the peer has epoch %d, want %d", got, a.Epoch())
	}
	a.step(func() { a.Leave(nw.now) })
	a.renewal.accepted = false // so that only the leave prevents a rotation
	reject()
	if a.Epoch() != epoch+1 {
		t.Errorf("a rejection after the leave: got epoch %d, want %d", a.Epoch(), epoch+1)
	}
}

// Verifying forged heartbeats uses up the hash budget of their message. A valid heartbeat after too many of them
// is ignored, but one in the next message is accepted.
func TestHashBudgetIsPerMessage(t *testing.T) {
	nw, a, b := convergedPair(t)
	const maxForged = maxHashes / view.HashChainLength // each costs a whole hash chain to verify
	var memberRecords []*view.MemberRecord
	var forged []IndexedHeartbeat
	for i := range maxForged {
		c := a.fakeMember(i)
		b.putMember(c, view.Alive)
		memberRecords = append(memberRecords, c)
		forged = append(forged, IndexedHeartbeat{Index: i, RecordSequence: uint16(c.Sequence), Heartbeat: view.Heartbeat{Sequence: view.HashChainLength}})
	}
	// acceptedAfter pushes the forged heartbeats to b, followed by a new, valid one of a. It reports whether b has
	// accepted the valid one.
	acceptedAfter := func(forged []IndexedHeartbeat) (accepted bool) {
		a.timerHeartbeat(nw.now)
		own := IndexedHeartbeat{Index: len(forged), RecordSequence: uint16(a.MemberRecord().Sequence), Heartbeat: a.Heartbeat(nw.now)}
		req := PushRequest{MemberRecords: append(slices.Clone(memberRecords[:len(forged)]), a.MemberRecord()), Heartbeats: append(slices.Clone(forged), own)}
		b.step(func() { b.Receive(nw.now, a.ID(), req) })
		return b.view.Get(a.ID()).HeartbeatSequence == own.Sequence
	}
	if !acceptedAfter(forged[:maxForged-1]) {
		t.Errorf("a valid heartbeat after %d forged ones was ignored", maxForged-1)
	}
	if acceptedAfter(forged) {
		t.Errorf("a valid heartbeat after %d forged ones was verified, which exceeds the hash budget", maxForged)
	}
	if !acceptedAfter(nil) {
		t.Error("a valid heartbeat in the next message was ignored")
	}
}

// While a node knows few addresses, more than half of them are on disk at any time, in case it is killed. All of
// them are saved after a while.
func TestFirstAddressesAreSavedAtOnce(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range 2 * fewAddresses {
		c := a.fakeMember(i)
		b.step(func() { b.Receive(nw.now, a.ID(), PushRequest{MemberRecords: []*view.MemberRecord{c}}) })
		known, saved := len(b.cache.entries), len(b.disk.AddressCache)
		if few := known < 2*fewAddresses; few && 2*saved <= known {
			t.Errorf("%d of %d addresses are on disk, want more than half", saved, known)
		}
	}
	nw.advance(2 * saveSpacing)
	if known, saved := len(b.cache.entries), len(b.disk.AddressCache); saved != known {
		t.Errorf("%d of %d addresses are on disk after %s, want all", saved, known, 2*saveSpacing)
	}
}
