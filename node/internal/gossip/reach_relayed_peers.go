package gossip

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// relayExtraTime is the extra time that a relayed peer has to answer. A new connection waits for
// the peer's own address and perhaps for a failed relay, and then needs two more round trips.
const relayExtraTime = time.Second

// relaySearch is how long a new member may take to notice that it needs a relay, and to announce one.
const relaySearch = 15 * time.Second

// maxPinnedEdges limits the edges that a relay keeps in its view, so that pins remain for services.
const maxPinnedEdges = MaxPinned / 4

// relayed reports whether a peer has relays, had them recently, or has lost them without becoming
// reachable. A refused or closed connection then says nothing about the peer, because the relay may have failed.
// Otherwise, killing a relay would get all of its edges declared dead.
func (rc *reachability) relayed(now time.Time, id pki.ID) bool {
	e := rc.view.Get(id)
	if e == nil {
		return false
	}
	var changed time.Time
	if p := rc.peers[id]; p != nil {
		changed = p.relayed
	}
	stillHidden := !changed.IsZero() && !e.OffersRelay // by default, a node offers to relay again once it is reachable
	return len(e.Relays) > 0 || now.Sub(changed) < relayMemory || stillHidden
}

// mayLackRelay reports whether a peer may be running although nothing can connect to it: it has lost its
// relays, they have all failed, or it is new and may not have noticed yet that it needs one.
func (rc *reachability) mayLackRelay(now time.Time, id pki.ID) bool {
	e := rc.view.Get(id)
	switch {
	case e == nil:
		return false
	case len(e.Relays) > 0:
		return !slices.ContainsFunc(e.Relays, func(r view.Relay) bool { return rc.liveRelay(r.Address) != nil })
	}
	newAndUnanswered := e.Direct.Answered.IsZero() && now.Sub(e.FirstSeen) < relaySearch
	return rc.relayed(now, id) || newAndUnanswered
}

// relaysChanged handles a peer's new member record, given the relays in the previous one. It reports
// whether their addresses differ.
func (rc *reachability) relaysChanged(now time.Time, e *view.Entry, before []view.Relay) bool {
	if len(before) == 0 && len(e.Relays) > 0 && rc.otherFamily(e) {
		rc.doubtReach(e.ID)
	}
	if slices.EqualFunc(before, e.Relays, func(a, b view.Relay) bool { return a.Address == b.Address }) {
		return false
	}
	p := rc.peers.of(e.ID)
	p.relayed = now
	p.followed = false
	return true
}

// relaysOf returns the relays in a peer's member record.
func (rc *reachability) relaysOf(id pki.ID) []view.Relay {
	if e := rc.view.Get(id); e != nil {
		return e.Relays
	}
	return nil
}

// addEdge records that a member has taken this node as its relay. It reports whether to pin that member.
func (rc *reachability) addEdge(edge *view.MemberRecord) (pin bool) {
	rc.removeEdge(edge.ID)
	rc.relays.edges = append(rc.relays.edges, edge)
	return len(rc.relays.edges) <= maxPinnedEdges
}

func (rc *reachability) removeEdge(id pki.ID) {
	rc.relays.edges = slices.DeleteFunc(rc.relays.edges, func(c *view.MemberRecord) bool { return c.ID == id })
}

// duePins returns this node's relays and its first edges, if it is time to pin them in a partial view again.
func (rc *reachability) duePins(now time.Time) []*view.MemberRecord {
	if now.Before(rc.relays.nextPin) || rc.host.Whole(now) {
		return nil
	}
	rc.relays.nextPin = now.Add(PinLife / 4)
	return append(rc.wantedRelays(), rc.relays.edges[:min(len(rc.relays.edges), maxPinnedEdges)]...)
}

// relayName returns the name of the relay at an address, or the address if it is not in the view.
func (rc *reachability) relayName(address string) string {
	if relay := rc.liveRelay(address); relay != nil {
		return relay.Name
	}
	return address
}

// liveRelay returns the member record of the running relay at an address, or nil if the view has none.
func (rc *reachability) liveRelay(address string) *view.MemberRecord {
	if slices.Contains(rc.host.MemberRecord().Addresses, address) {
		return rc.host.MemberRecord()
	}
	for _, e := range rc.view.Entries() {
		if e.OffersRelay && !e.State.Fallen() && slices.Contains(e.Addresses, address) {
			return e.MemberRecord
		}
	}
	return nil
}

// maxCallers is how many cut-off callers a node chooses its relays for.
const maxCallers = 4

// A caller is a peer that has failed to connect to this node. It stands for the members of its site,
// and tests each relay for them, because no address reveals who can reach it.
//
// A DNS name may resolve only within one cluster, a private address may be routed between sites, and two clusters
// may use the same ones. The test is an ordinary Reach request, so it needs no feature flag.
type caller struct {
	id       pki.ID
	verdicts map[pki.ID]verdict // by relay
}

// A verdict is the result of a caller's attempt to connect to a relay.
type verdict struct {
	address string             // at which it succeeded; empty if it failed
	record  *view.MemberRecord // the relay's at the time
	expires time.Time          // of a failure
}

// A callerSet has bit i set for reachTest.callers[i].
type callerSet uint8

// noteCaller updates the list of cut-off callers with the outcome of a trial of this node's own addresses. A peer that
// has failed is added. Only a peer that has caused a doubt displaces a running caller or repeats its tests of the
// relays, so that a working setup costs nothing.
func (rc *reachability) noteCaller(t *trial, failed bool) {
	test := &rc.test
	known := slices.ContainsFunc(test.callers, func(c *caller) bool { return c.id == t.peer })
	startsOver := failed && t.doubted
	test.callers = slices.DeleteFunc(test.callers, func(c *caller) bool {
		outdated := c.id == t.peer && (t.reached || startsOver)
		return outdated || rc.view.Get(c.id) == nil
	})
	keepsResults := known && !t.doubted
	if !failed || keepsResults {
		return
	}
	if len(test.callers) == maxCallers {
		gone := slices.IndexFunc(test.callers, func(c *caller) bool { return rc.view.Get(c.id).State.Fallen() })
		if gone < 0 && !t.doubted {
			return
		}
		displaced := max(gone, 0) // the oldest, if all are running
		test.callers = slices.Delete(test.callers, displaced, displaced+1)
	}
	test.callers = append(test.callers, &caller{id: t.peer, verdicts: map[pki.ID]verdict{}})
	test.pause = 0
	test.resume = time.Time{}
}

// callersThat returns the callers in the view that match.
func (rc *reachability) callersThat(match func(*view.Entry) bool) (set callerSet) {
	for i, c := range rc.test.callers {
		if e := rc.view.Get(c.id); e != nil && match(e) {
			set |= 1 << i
		}
	}
	return set
}

// askable reports whether this node can ask a peer to dial an address.
func askable(e *view.Entry) bool { return e.State == view.Alive && !e.Unreachable }

// reachers returns the callers that can connect to a relay, and those that have yet to be asked.
func (rc *reachability) reachers(now time.Time, relay *view.MemberRecord) (reaching, unasked callerSet) {
	for i, c := range rc.test.callers {
		e := rc.view.Get(c.id)
		if e == nil {
			continue
		}
		v := c.verdicts[relay.ID]
		proven := c.id == relay.ID || slices.Contains(relay.Addresses, v.address)
		// A caller without an IP version in common with this node cannot be asked, so its addresses decide.
		presumed := e.Unreachable && rc.otherFamily(e) && familiesOf(e.Addresses)&familiesOf(relay.Addresses) != 0
		switch {
		case proven || presumed:
			reaching |= 1 << i
		case askable(e) && !v.rulesOut(now, relay):
			unasked |= 1 << i
		}
	}
	return reaching, unasked
}

// rulesOut reports whether v is a failure that still counts, because the relay has neither restarted nor moved.
func (v verdict) rulesOut(now time.Time, relay *view.MemberRecord) bool {
	return now.Before(v.expires) && v.record.Incarnation == relay.Incarnation && slices.Equal(v.record.Addresses, relay.Addresses)
}

// served returns the callers that can connect to a chosen relay other than except.
func (rc *reachability) served(now time.Time, except *relayLink) (set callerSet) {
	for _, l := range rc.relays.chosen() {
		if reaching, _ := rc.reachers(now, l.record); l != except {
			set |= reaching
		}
	}
	return set
}

// coverage returns how many callers in set are in the view and have not failed, left or been evicted.
func (rc *reachability) coverage(set callerSet) int {
	return bits.OnesCount8(uint8(set & rc.callersThat(func(e *view.Entry) bool { return !e.State.Fallen() })))
}

// improves reports whether to take a relay that the callers in set can reach: a slot is free, or the relay is worth
// the slot of another. A replacement must raise the coverage, so the choice cannot oscillate.
func (rc *reachability) improves(now time.Time, set callerSet) bool {
	chosen := rc.relays.chosen()
	return set != 0 && (len(chosen) < MaxRelays || slices.ContainsFunc(chosen, func(l *relayLink) bool {
		return rc.coverage(set|rc.served(now, l)) > rc.coverage(rc.served(now, nil))
	}))
}

// testRelay asks the next caller to dial a relay. The caller expects to find this node at the relay's address, so even
// a successful dial ends in an error, which names the member that the caller found instead.
func (rc *reachability) testRelay(now time.Time, l *relayLink) {
	_, unasked := rc.reachers(now, l.record)
	inProgress := l.trial != nil && !l.trial.over()
	if unasked == 0 || inProgress {
		return
	}
	next := rc.test.callers[bits.TrailingZeros8(uint8(unasked))]
	addresses := rankAddresses(l.record, "", nil)
	// As in beginTrial, the first address gets a second try.
	l.trial = &trial{peer: next.id, relay: l.record, queue: append(addresses, addresses[0])}
	rc.continueTrial(now, l.trial, 1)
}

// foundInstead reports whether a response says that the given node answered in place of the expected one.
func foundInstead(resp *ReachResponse, id pki.ID) bool {
	args, ok := reason.Match("%s"+reason.WrongNodeFormat, resp.Error) // the error may be wrapped
	return ok && args[2] == id.String()
}

// relayTested records the outcome of one request of testRelay. The response is nil if there was none.
func (rc *reachability) relayTested(now time.Time, t *trial, address string, resp *ReachResponse) {
	t.reached = resp != nil && foundInstead(resp, t.relay.ID)
	t.slow = t.slow || resp == nil || resp.Slow
	if !t.reached {
		rc.continueTrial(now, t, 1) // in order, so that the best address wins
	}

	test := &rc.test
	c := lists.Find(test.callers, func(c *caller) bool { return c.id == t.peer })
	if c == nil || !t.over() {
		return
	}

	maps.DeleteFunc(c.verdicts, func(id pki.ID, _ verdict) bool { return rc.view.Get(id) == nil })
	if t.reached {
		c.verdicts[t.relay.ID] = verdict{address: address}
		return
	}

	// A failure is retested sooner if it may be due to load, or if the caller has no other relay.
	validFor := reachEvery
	if t.slow {
		validFor = reachConfirm
	} else if rc.served(now, nil)&(1<<slices.Index(test.callers, c)) == 0 {
		validFor = reachDoubt
	}
	c.verdicts[t.relay.ID] = verdict{record: t.relay, expires: now.Add(validFor)}
	test.pause = min(max(firstRetry, 2*test.pause), lastRetry)
	test.resume = now.Add(test.pause)
}

// unserved returns the callers that can connect to none of the chosen relays, as far as is known.
func (rc *reachability) unserved(now time.Time) (peers []*view.Entry) {
	served := rc.served(now, nil)
	for i, c := range rc.test.callers {
		if e := rc.view.Get(c.id); e != nil && served&(1<<i) == 0 {
			peers = append(peers, e)
		}
	}
	return peers
}
