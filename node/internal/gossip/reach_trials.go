package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	reachFirst   = time.Second      // from having a peer to the first test, and to the first retry
	reachEvery   = 10 * time.Minute // after a test that succeeded; also how long a caller's failure to reach a relay counts
	reachConfirm = 10 * time.Second // between the tests that let a node give up its relays
	reachDoubt   = time.Minute      // after a test that failed, and between two that peers cause
	reachTimeout = 3 * time.Second  // for one request, including the peer's attempt to dial
	reachAtOnce  = 4                // requests to one peer

	// reachGood is how many tests in a row must succeed before a node gives up its relays, and how
	// many must end in a slow handshake before that counts as a failure.
	// One slow handshake proves little, because a busy machine also causes timeouts.
	reachGood = 3
)

// A reachTest finds out whether every peer can connect to this node, by asking two of them to dial
// its addresses. An [inboundCheck] answers a different question: whether any peer can.
//
// The test fails if either peer reaches none of the addresses, or is alive but unreachable and advertises no IP
// version in common with this node. See [crossCall] for an exception.
type reachTest struct {
	started   time.Time // when the machine started
	next      time.Time // when the next test starts; zero until the node has a peer
	retry     time.Duration
	addresses []string // of the latest test
	trials    []*trial // of the test in progress

	doubter pki.ID    // a peer that seems unable to connect, and is asked next
	doubted time.Time // when a doubt last caused a test
	called  bool      // a server-mode peer has called this node

	settled bool   // the node has stopped waiting for its first verdict or relay
	decided bool   // a test has had a result
	failed  *trial // the latest failure; nil while all peers seem able to connect
	partly  bool   // another peer connected in the same test
	good    int    // successful tests since then
	routine bool   // the latest test succeeded, so the next one asks only one peer
	slow    int    // consecutive tests in which a handshake timed out

	callers []*caller     // the peers that have failed, oldest first
	unasked bool          // none of them could be asked at the latest round
	pause   time.Duration // doubles with each relay that a caller cannot reach
	resume  time.Time     // when to try an untested relay again
}

// A trial is one peer's part in a test of this node's addresses, or of a relay's.
type trial struct {
	peer     pki.ID
	name     string
	relay    *view.MemberRecord // nil for this node
	doubted  bool               // the peer seemed unable to connect
	queue    []string           // addresses that are still to be tried
	open     int                // requests in flight
	failures []DialFailure
	reached  bool
	unclear  bool // a request went unanswered, which is no evidence
	slow     bool // a handshake timed out, as it does on an overloaded machine
}

// over reports whether the trial has a result, or has nothing left to try.
func (t *trial) over() bool {
	exhausted := t.open == 0 && len(t.queue) == 0
	return t.reached || t.unclear || exhausted
}

// noteCall records a call from a server-mode peer. A join does not show that the peer can connect to this
// node, because it may have come through a seed address.
func (rc *reachability) noteCall(now time.Time, peer pki.ID, req Message) {
	rc.test.called = rc.testsReach()
	if _, join := req.(JoinRequest); rc.test.called && !join {
		rc.peers.of(peer).called = now
		rc.noteCrossCall(now, peer)
	}
}

// doubtReach schedules a test because peer seems unable to connect to this node, even through its relays.
func (rc *reachability) doubtReach(peer pki.ID) {
	if rc.test.doubter.IsZero() {
		rc.test.doubter = peer
	}
}

// testReach starts a test if one is due.
func (rc *reachability) testReach(now time.Time) {
	test := &rc.test
	if !rc.testsReach() {
		*test = reachTest{}
		return
	}

	for _, id := range rc.host.ActivePeers() {
		if p := rc.peers.of(id); p.linked.IsZero() {
			p.linked = now
		}
	}
	if len(rc.host.ActivePeers()) == 0 || len(test.trials) > 0 || rc.verifyingObserved() {
		return
	}

	unasked := test.failed != nil && rc.callersThat(askable) == 0
	if unasked && !test.unasked { // a new relay needs a caller to test it
		test.next = now
	}
	test.unasked = unasked

	switch {
	case test.next.IsZero():
		test.next = now.Add(reachFirst - 2*roundSlack) // the next round
		return
	case test.addresses != nil && !slices.Equal(test.addresses, rc.host.MemberRecord().Addresses):
		test.routine = false // the addresses have changed, so a full test starts at once
	case test.decided && now.Sub(test.doubted) >= test.doubtSpacing() && rc.findDoubter(now):
		test.doubted = now
	case now.Before(test.next):
		return
	}

	test.addresses = rc.host.MemberRecord().Addresses
	for _, e := range rc.chooseTesters(now) {
		test.trials = append(test.trials, rc.beginTrial(now, e))
	}
	test.doubter = pki.ID{}
	rc.concludeReach(now)
}

// retestPause returns how long to wait before repeating a test of this node's addresses when nothing suggests a new
// result. That is the usual pause, or longer on a quiet node, because behind NAT the tests fail forever.
func (rc *reachability) retestPause(usual time.Duration) time.Duration {
	return max(usual, quietRounds*rc.host.MemberRecord().QuietPace())
}

// doubtSpacing returns the least time between two tests that peers cause. It is shorter after a start,
// when a false doubt would keep the node from its relays for a minute.
func (r *reachTest) doubtSpacing() time.Duration {
	return min(max(reachConfirm, r.doubted.Sub(r.started)), reachDoubt)
}

// findDoubter reports whether a peer seems unable to connect. Links go both ways, so that includes an
// active peer that has not called for longer than it takes to call all of its own.
func (rc *reachability) findDoubter(now time.Time) bool {
	for _, id := range rc.host.ActivePeers() {
		p := rc.peers.of(id)
		limit := reachConfirm
		if p.called.After(p.linked) {
			// A peer that has called once gets the time for two idle rounds through all of its active peers.
			limit += 2 * MaxActive * rc.host.idleInterval(rc.cfg.Interval)
		}
		overdue := now.Sub(latest(p.called, p.linked)) > limit
		e := rc.view.Get(id)
		peerIsQuiet := e != nil && e.QuietPace() > 0
		callsRarely := peerIsQuiet || rc.host.MemberRecord().QuietPace() > 0
		if overdue && now.Sub(p.tested) >= reachEvery && !callsRarely {
			rc.doubtReach(id)
		}
		if e != nil && len(e.Relays) > 0 && !p.followed && rc.test.doubter.IsZero() {
			p.followed = true
			rc.doubtRelaysOf(e)
		}
	}
	return !rc.test.doubter.IsZero()
}

// doubtRelaysOf schedules a test by a peer's relay, if that relay has never called or tested this node. The peer may
// be at this node's site and need its relay for the same reason. In a large site, most members are not active peers of
// the caller that is cut off, so they would not notice it otherwise.
func (rc *reachability) doubtRelaysOf(peer *view.Entry) {
	for _, e := range rc.view.Entries() {
		if relaysFor(e, peer) && askable(e) && latest(rc.peers.of(e.ID).called, rc.peers.of(e.ID).tested).IsZero() {
			rc.doubtReach(e.ID)
		}
	}
}

// relaysFor reports whether the edge lists an address of e as its relay.
func relaysFor(e, edge *view.Entry) bool {
	return e.OffersRelay && slices.ContainsFunc(edge.Relays, func(r view.Relay) bool { return slices.Contains(e.Addresses, r.Address) })
}

// testsReach reports whether the result of a test would matter to this node.
func (rc *reachability) testsReach() bool {
	return rc.mode() == pki.Server && len(rc.host.MemberRecord().Addresses) > 0 && (rc.cfg.Relay.Offer || len(rc.cfg.Relay.Use) > 0)
}

// chooseTesters selects the peers to ask: the one that is most likely to fail, and one elsewhere.
//
// Two random peers might both be behind the same NAT as this node. Only server-mode peers take part, so the test
// cannot detect that a client-mode member fails to reach this node. That is why the relays named in relay.use are
// always used.
func (rc *reachability) chooseTesters(now time.Time) []*view.Entry {
	var peers []*view.Entry
	active := rc.host.ActivePeers()
	for _, i := range rc.cfg.Random.Perm(len(active)) {
		if e := rc.view.Get(active[i]); e != nil && !e.Unreachable {
			peers = append(peers, e)
		}
	}

	// Quiet peers come last. Otherwise, the peer that has not called for longest comes first.
	slices.SortStableFunc(peers, func(a, b *view.Entry) int {
		return cmp.Or(cmp.Compare(a.QuietPace(), b.QuietPace()), rc.peers.of(a.ID).called.Compare(rc.peers.of(b.ID).called))
	})
	if e := rc.likelyFailure(); e != nil {
		peers = lists.ToFront(peers, e)
	}

	if len(peers) == 0 {
		return nil
	}
	if e := rc.view.Get(rc.test.doubter); e != nil && e != peers[0] && rc.mayTest(e) {
		return []*view.Entry{peers[0], e}
	}
	if second := rc.secondTester(now, peers[0], peers[1:]); second != nil && !rc.test.routine {
		return []*view.Entry{peers[0], second}
	}
	return peers[:1]
}

// secondTester prefers a peer without relays, in another latency group than the first. Others are the
// remaining active peers, which may all have relays.
func (rc *reachability) secondTester(now time.Time, first *view.Entry, others []*view.Entry) *view.Entry {
	direct := func(e *view.Entry) bool {
		return e != first && e.Server() && e.State == view.Alive && !e.Unreachable && len(e.Relays) == 0 && !rc.otherFamily(e)
	}
	paths := rc.latencies.Paths(now)
	elsewhere := func(e *view.Entry) bool { return direct(e) && paths[e.ID].Group != paths[first.ID].Group }
	if e := cmp.Or(lists.Find(others, elsewhere), lists.Find(others, direct)); e != nil {
		return e
	}
	if inactive := lists.Filter(rc.view.Entries(), direct); len(inactive) > 0 {
		return inactive[rc.cfg.Random.IntN(len(inactive))]
	}
	return cmp.Or(others...)
}

// likelyFailure returns a peer that failed before or has caused a doubt, or else one that may have
// no IP version in common with this node. It returns nil if there is none.
func (rc *reachability) likelyFailure() *view.Entry {
	ids := lists.Map(rc.test.callers, func(c *caller) pki.ID { return c.id })
	if t := rc.test.failed; t != nil {
		if rc.test.good == 0 {
			ids = slices.Insert(ids, 0, t.peer)
		} else {
			ids = append(ids, t.peer) // it has succeeded since, so the others come first
		}
	}
	for _, id := range append(ids, rc.test.doubter) {
		if e := rc.view.Get(id); e != nil && rc.mayTest(e) {
			return e
		}
	}
	return rc.otherFamilyPeer()
}

// mayTest reports whether a peer can take part in a test. An unreachable one counts if the IP version explains that.
func (rc *reachability) mayTest(e *view.Entry) bool {
	return e.Server() && e.State == view.Alive && (!e.Unreachable || rc.otherFamily(e))
}

// otherFamily reports whether a peer and this node advertise no IP version in common.
func (rc *reachability) otherFamily(e *view.Entry) bool {
	return len(e.Addresses) > 0 && len(rc.host.MemberRecord().Addresses) > 0 && familiesOf(e.Addresses)&familiesOf(rc.host.MemberRecord().Addresses) == 0
}

// otherFamilyPeer returns an alive peer that has no IP version in common with this node, or nil.
func (rc *reachability) otherFamilyPeer() *view.Entry {
	return lists.Find(rc.view.Entries(), func(e *view.Entry) bool { return e.State == view.Alive && rc.otherFamily(e) })
}

// beginTrial asks a peer to dial the first address, which usually settles the matter. If that fails,
// the peer tries the others, and the first one again.
func (rc *reachability) beginTrial(now time.Time, e *view.Entry) *trial {
	addresses := rc.test.addresses
	t := &trial{peer: e.ID, name: e.Name, doubted: e.ID == rc.test.doubter}
	if t.doubted {
		rc.peers.of(e.ID).tested = now
	}
	if e.Unreachable && rc.callsAcross(now, e) {
		t.reached = true
		return t
	}
	if e.Unreachable { // it cannot even be asked
		for _, a := range addresses {
			t.failures = append(t.failures, DialFailure{a, "the two nodes have no IP version in common"})
		}
		return t
	}
	t.queue = append(slices.Clone(addresses), addresses[0])
	rc.continueTrial(now, t, 1)
	return t
}

// continueTrial sends requests for the next addresses, until atOnce are in flight.
func (rc *reachability) continueTrial(now time.Time, t *trial, atOnce int) {
	for t.open < atOnce && len(t.queue) > 0 {
		address := t.queue[0]
		t.queue = t.queue[1:]
		t.open++
		c := rc.host.send(now, t.peer, ReachRequest{Address: address})
		rc.requests[c] = t
		rc.effects.lastSend().Timeout += reachTimeout - CallTimeout
	}
}

// trialAnswered records the outcome of a trial's request. The response is nil if there was none.
func (rc *reachability) trialAnswered(now time.Time, t *trial, address string, resp *ReachResponse) {
	if t.over() || rc.host.hasLeft() {
		return
	}
	defer rc.tendRelays(now)
	t.open--
	switch {
	case t.relay != nil:
		rc.relayTested(now, t, address, resp)
		return
	case resp == nil:
		t.unclear = true
	case resp.Error == "":
		t.reached = true
	default:
		t.slow = t.slow || resp.Slow
		if !slices.ContainsFunc(t.failures, func(f DialFailure) bool { return f.Address == address }) {
			t.failures = append(t.failures, DialFailure{address, resp.Error})
		}
		rc.continueTrial(now, t, reachAtOnce)
	}
	rc.concludeReach(now)
}

// concludeReach ends the test once all of its trials are over, and schedules the next.
func (rc *reachability) concludeReach(now time.Time) {
	test := &rc.test
	if slices.ContainsFunc(test.trials, func(t *trial) bool { return !t.over() }) {
		return
	}

	trials := test.trials
	test.trials = nil
	test.next = now.Add(rc.retestPause(reachEvery))
	if slices.ContainsFunc(trials, func(t *trial) bool { return t.slow && !t.reached }) {
		test.slow++
	} else {
		test.slow = 0
	}

	reached := slices.ContainsFunc(trials, func(t *trial) bool { return t.reached })
	fails := func(t *trial) bool {
		mayBeOverload := t.slow && test.slow < reachGood
		return !t.reached && !t.unclear && !mayBeOverload
	}
	firstFailed := slices.IndexFunc(trials, fails)
	for _, t := range trials {
		rc.noteCaller(t, fails(t))
	}

	switch {
	case !slices.Equal(test.addresses, rc.host.MemberRecord().Addresses): // the next round tests the new ones
	case test.routine && !reached: // one peer is not enough, so a full test follows at once
		test.routine = false
		test.next = now
		if firstFailed >= 0 {
			test.doubter = trials[firstFailed].peer
		}
	case firstFailed >= 0: // the node needs relays
		test.decided = true
		test.retry = 0
		test.failed = trials[firstFailed]
		test.partly = reached
		test.good = 0
		test.next = now.Add(rc.retestPause(reachDoubt))
	case !reached || slices.ContainsFunc(trials, func(t *trial) bool { return !t.reached }): // some trial was inconclusive
		test.decided = test.decided || reached
		test.retry = min(max(reachFirst, 2*test.retry), rc.retestPause(reachEvery))
		test.next = now.Add(jittered(rc.cfg.Random, test.retry))
	case rc.awaitsFailedTester(trials):
		test.next = now.Add(rc.retestPause(reachDoubt))
	case test.failed != nil && len(rc.relays.links) > 0 && test.good+1 < reachGood: // too early to give up the relays
		test.good++
		test.retry = 0
		test.next = now.Add(reachConfirm)
	default: // every peer seems able to connect
		test.decided = true
		test.retry = 0
		test.failed = nil
		test.callers = nil
		test.routine = true
	}
}

// awaitsFailedTester reports whether the peer that last failed to connect had no part in these trials, but may return.
// If a test without that peer counted, the neighbors behind a NAT would confirm each other's reachability.
func (rc *reachability) awaitsFailedTester(trials []*trial) bool {
	failed := rc.test.failed
	if failed == nil || slices.ContainsFunc(trials, func(t *trial) bool { return t.peer == failed.peer }) {
		return false
	}
	e := rc.view.Get(failed.peer)
	return e != nil && e.Listed() && e.State != view.Evicted
}
