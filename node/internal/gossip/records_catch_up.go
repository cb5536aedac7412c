package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	// catchUpQuorum is how many peers a returning node compares its access records with.
	catchUpQuorum = 3

	// witnessQuorum is how many witnesses make a returning node a witness itself. It is less than catchUpQuorum,
	// so that two servers that stayed up are enough for any number that restart. It is more than one, because that
	// one may be the member that was removed.
	witnessQuorum = 2

	// maxSurveyed is the largest number of peers that a node asks one by one for lack of witnesses. Each costs a
	// handshake, at a time when all of them do the same.
	maxSurveyed = 128

	// catchUpLimit is how long a node waits for its peers.
	catchUpLimit = records.CatchUpLimit

	// awayAfter is how long a running node must have had no contact to catch up again.
	// A node that has stopped waiting becomes a witness after the same time, because some peers never return.
	awayAfter = time.Minute
)

// catchUp is the state of fetching the access records that a node missed while it was stopped,
// suspended or cut off. The first peer that it hears from may be the one that was removed, so it waits
// for others. Only servers that it knew before count, because an attacker can create new members.
//
// Servers that were away together have missed the same records, so only a witness fills the quorum: a peer that is
// not returning itself. Without enough witnesses, the node has to hear from every peer.
//
// Each node reports for itself whether it is returning. Uptime would be the wrong test, because it misses a
// suspension, and because in a new network or a rolling restart, servers that have just started are up to date.
//
// Client-mode members can supply records, which are signed, but cannot confirm that there are no more. A
// confirmation is only a claim, and one stolen standing token yields any number of clients.
type catchUp struct {
	pending   map[pki.ID]awaitedPeer // the peers that have not confirmed as witnesses; nil once the catch-up is over
	anyPeer   bool                   // the node knows no peer, so the first one counts
	heard     int                    // peers that had nothing more to pull, whether witnesses or not
	confirmed int                    // the witnesses among them
	since     time.Time              // what a peer sent before this time is outdated; zero after a start
	deadline  time.Time              // zero before the first contact
	timedOut  bool                   // the deadline has passed, so nothing waits for the pending peers

	// resumed is when the node started or its suspension ended. It is zero once calls no longer wait.
	// A node that is only cut off keeps serving, because that can last any length of time.
	resumed      time.Time
	synchronized bool // resumed has been zero since the start

	// brief says that the node was up to date until a restart of a few seconds. Only a peer that runs can have a record
	// from that gap, so no call waits for a stopped one.
	brief bool

	// On the wall clock, which also advances while the host sleeps.
	lastHeard, lastTurn time.Time
}

// An awaitedPeer is a peer that a returning node waits for.
type awaitedPeer struct {
	synced    tableSet  // the tables of which it had nothing more to pull
	confirmed tableSet  // those for which that held while it was a witness
	witness   bool      // according to its latest exchange
	stopped   bool      // its host has refused a connection
	nextAsk   time.Time // see survey
}

func (p awaitedPeer) mayYetAnswer() bool { return !p.stopped && !p.synced.complete() }

// A tableSet is a set of kinds of records.
type tableSet [NumRecordKinds]bool

// complete reports whether the set has every table of access records.
func (s tableSet) complete() bool {
	return !slices.ContainsFunc(accessKinds, func(k RecordKind) bool { return !s[k] })
}

// startCatchUp begins the catch-up of a new machine. For caughtUpAt, see [Saved].
func (sr *signedRecords) startCatchUp(now, caughtUpAt time.Time) {
	c, chain := &sr.catchUp, sr.cfg.Chain
	sr.beginCatchUp(now)
	c.since = time.Time{}
	c.resumed = now
	c.lastTurn = now.Round(0)
	// A node with an empty address cache still has its nominator or acceptor to wait for, unless it is the
	// first node or its nominator is no longer a member.
	sponsored := chain.Depth() > 1 && sr.checkChain(now, chain.Until(chain.Depth()-2)) == nil
	othersExist := sponsored || laterRoot(sr.cfg.Genesis, chain)
	if len(sr.cache.entries) == 0 && othersExist {
		c.anyPeer = true
		c.deadline = now.Add(catchUpLimit)
	}

	gap := now.Sub(caughtUpAt)
	c.brief = gap >= 0 && gap <= records.SuspendedAfter
	sr.checkCatchUp(now)
}

// beginCatchUp starts to wait for the members in the address cache.
func (sr *signedRecords) beginCatchUp(now time.Time) {
	c := &sr.catchUp
	c.pending = map[pki.ID]awaitedPeer{}
	c.anyPeer = c.anyPeer && !c.timedOut
	c.timedOut = false
	c.brief = false
	c.heard = 0
	c.confirmed = 0
	c.since = now
	c.deadline = time.Time{}
	for _, a := range sr.cache.entries {
		c.pending[a.ID] = awaitedPeer{}
	}
	sr.excuseFormerMembers(now)
	sr.host.checkSoon(now)
}

// excuseFormerMembers stops waiting for the peers that are evicted or whose membership has expired.
// After a start, they are not in the view, so their chains come from the record of admissions.
func (sr *signedRecords) excuseFormerMembers(now time.Time) {
	if len(sr.catchUp.pending) == 0 {
		return
	}
	for _, r := range sr.absent.table.All().Records {
		id := r.Chain.Subject().ID()
		if i, ok := sr.cache.find(id); ok && sr.cache.entries[i].Chain == r.Chain.Hash() && sr.checkChain(now, r.Chain) != nil {
			delete(sr.catchUp.pending, id)
		}
	}
}

// stopAwaiting stops waiting for a peer that has been evicted.
func (sr *signedRecords) stopAwaiting(id pki.ID) { delete(sr.catchUp.pending, id) }

// noteTurn begins a catch-up if the node has been suspended since its previous turn.
func (sr *signedRecords) noteTurn(now time.Time) {
	c := &sr.catchUp
	wall := now.Round(0) // drops the monotonic clock, which stands still while the host sleeps
	if wall.Sub(c.lastTurn) > records.SuspendedAfter && !sr.host.hasLeft() {
		sr.beginCatchUp(now)
		c.resumed = now
		c.lastHeard = wall
	}
	c.lastTurn = wall
}

// noteHeard records a request or response from a peer.
func (sr *signedRecords) noteHeard(now time.Time) {
	sr.noteTurn(now)
	c := &sr.catchUp
	wall := now.Round(0) // as in noteTurn
	if c.cutOff(now) {
		sr.beginCatchUp(now)
	}
	c.lastHeard = wall
	if c.deadline.IsZero() {
		c.deadline = now.Add(catchUpLimit)
	}
}

// cutOff reports whether the node has been without contact for so long that the next one begins a catch-up.
func (c *catchUp) cutOff(now time.Time) bool {
	return !c.lastHeard.IsZero() && now.Round(0).Sub(c.lastHeard) > awayAfter
}

// returning reports whether this node may have missed access records, and so is no witness for its peers.
func (c *catchUp) returning(now time.Time) bool {
	unconfirmed := c.pending != nil && c.confirmed < witnessQuorum
	return unconfirmed || c.cutOff(now)
}

// lacksWitnesses reports whether the node still waits, although enough peers have answered to fill the quorum.
func (c *catchUp) lacksWitnesses() bool {
	return c.pending != nil && !c.timedOut && c.heard >= catchUpQuorum && c.heard > c.confirmed
}

// heardFromAll reports whether every awaited peer has had nothing more to pull.
func (c *catchUp) heardFromAll() bool {
	for _, peer := range c.pending { // the order does not matter
		if !peer.synced.complete() {
			return false
		}
	}
	return !c.anyPeer
}

// askAwaitedPeers exchanges with a few pending peers, the active ones first, so that calls need not wait
// for the regular exchanges. A node that has just started joins enough peers anyway, if they are witnesses.
func (sr *signedRecords) askAwaitedPeers(now time.Time) {
	c := &sr.catchUp
	nothingWaits := c.pending == nil || c.timedOut || (c.resumed.IsZero() && c.deadline.IsZero())
	if nothingWaits || sr.host.Overloaded() {
		return
	}
	justStarted := c.since.IsZero()
	if c.lacksWitnesses() {
		sr.survey(now)
	} else if justStarted {
		return
	}
	asked := 0
	for _, id := range slices.Concat(sr.host.ActivePeers(), sr.view.IDs()) {
		if _, pending := c.pending[id]; !pending {
			continue
		}
		if sr.host.tryExchange(now, id) {
			asked++
		}
		if asked == catchUpQuorum {
			return
		}
	}
}

// survey exchanges with a few of the peers that the node has not heard from. Each result brings the next check
// forward, so the survey is as fast as they answer.
func (sr *signedRecords) survey(now time.Time) {
	c := &sr.catchUp
	if len(c.pending) > maxSurveyed {
		return
	}
	asked := 0
	for _, a := range sr.cache.entries {
		peer, pending := c.pending[a.ID]
		due := pending && !peer.synced.complete() && !now.Before(peer.nextAsk)
		if !due || !sr.host.tryExchange(now, a.ID) {
			continue
		}
		// The first exchange with a peer outside the view brings only its member record, so another must follow.
		if sr.view.Get(a.ID) != nil {
			peer.nextAsk = now.Add(checkInterval)
			c.pending[a.ID] = peer
		}
		asked++
		if asked == firstDials {
			return
		}
	}
}

// noteReturning records whether a peer was returning at the time asOf. It must precede the comparison of the hashes
// from the same message.
func (sr *signedRecords) noteReturning(asOf time.Time, id pki.ID, returning bool) {
	c := &sr.catchUp
	if peer, pending := c.pending[id]; pending && !asOf.Before(c.since) {
		peer.witness = !returning
		c.pending[id] = peer
	}
}

// syncedWith records that a peer had nothing more to pull of one table at the time asOf.
func (sr *signedRecords) syncedWith(now, asOf time.Time, id pki.ID, kind RecordKind) {
	state := sr.pullsFrom(id, kind)
	state.synced = latest(state.synced, asOf)

	c := &sr.catchUp
	_, known := c.pending[id]
	counts := known || c.anyPeer
	if counts && !asOf.Before(c.since) {
		sr.countSynced(now, id, kind)
	}
	sr.checkCatchUp(now)
}

// countSynced adds a table to those of a pending peer. With every table of access records, the node has heard from
// the peer, and a witness has confirmed.
func (sr *signedRecords) countSynced(now time.Time, id pki.ID, kind RecordKind) {
	c := &sr.catchUp
	peer := c.pending[id]
	heardBefore := peer.synced.complete()
	peer.synced[kind] = true
	// A pull may have been answered before the peer became a witness, by fetching what it has announced since.
	peer.confirmed[kind] = peer.witness && sr.pullsFrom(id, kind).lacking == 0
	peer.stopped = false
	c.pending[id] = peer

	newlyHeard := peer.synced.complete() && !heardBefore
	if newlyHeard {
		c.heard++
		c.anyPeer = false
	}

	confirms := peer.confirmed.complete()
	if confirms {
		delete(c.pending, id)
		if sr.lists(id) {
			c.confirmed++
		}
	}

	if newlyHeard || confirms {
		sr.continueSurvey(now)
	}
}

// continueSurvey has more peers asked at once if the node lacks witnesses.
func (sr *signedRecords) continueSurvey(now time.Time) {
	if sr.catchUp.lacksWitnesses() {
		sr.host.checkSoon(now)
	}
}

// noteStopped records that a peer is not running.
func (sr *signedRecords) noteStopped(now time.Time, id pki.ID) {
	if peer, pending := sr.catchUp.pending[id]; pending && !peer.synced.complete() {
		sr.catchUp.pending[id] = awaitedPeer{stopped: true}
		if !peer.stopped { // otherwise, each refusal would cause the next
			sr.continueSurvey(now)
		}
		sr.checkCatchUp(now)
	}
}

// checkCatchUp releases the calls and broadcasts that no longer have to wait. Calls that depend on a role wait for
// stopped peers too, because the only running peer may be the member whose role was removed.
func (sr *signedRecords) checkCatchUp(now time.Time) {
	if sr.host.hasLeft() {
		return
	}
	c := &sr.catchUp
	done := c.heardFromAll() || c.confirmed >= catchUpQuorum
	callsWait := !c.resumed.IsZero()
	waited := now.Sub(c.resumed)
	briefWaitOver := c.brief && (!c.awaitsRunningPeer() || waited >= records.BriefCatchUp)
	enough := done || briefWaitOver
	if callsWait && (enough || waited >= catchUpLimit) {
		if !enough && !sr.grants.Set().IsEmpty() {
			sr.emit(KindRoles, Warning, pki.ID{}, "synchronized grants with only %s in %s%s; the stored grants count, "+
				"and may include roles that have been removed", counted(c.confirmed, "peer"), catchUpLimit, c.describeReturning())
		}
		c.resumed = time.Time{}
		c.synchronized = true
		sr.effects.Roles = true
	}
	c.timedOut = !c.deadline.IsZero() && !now.Before(c.deadline)
	gaveUpLongAgo := c.timedOut && now.Sub(c.deadline) >= awayAfter
	if done || gaveUpLongAgo {
		c.pending = nil
		c.anyPeer = false
	}
	sr.releaseBroadcasts(now)
}

// describeReturning returns the part of a warning that says how many peers answered but were no witnesses, if any.
func (c *catchUp) describeReturning() string {
	count := 0
	for _, peer := range c.pending { // the order does not matter
		if peer.synced.complete() {
			count++
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf(", not counting %d that had also been away", count)
}

// awaitsRunningPeer reports whether a peer that may be running still has to confirm.
func (c *catchUp) awaitsRunningPeer() bool {
	if c.timedOut {
		return false
	}
	for _, peer := range c.pending { // the order does not matter
		if peer.mayYetAnswer() {
			return c.confirmed < catchUpQuorum
		}
	}
	return c.anyPeer
}

// lastAwaited returns the only running peer that calls still wait for, or zero if there are none or several.
func (c *catchUp) lastAwaited() (last pki.ID) {
	if c.anyPeer || c.resumed.IsZero() {
		return pki.ID{}
	}
	for id, peer := range c.pending { // the order does not matter
		if !peer.mayYetAnswer() {
			continue
		}
		if !last.IsZero() {
			return pki.ID{}
		}
		last = id
	}
	return last
}

// caughtUp reports whether the node has fetched the access records that it may have missed, from enough of the
// peers that are running.
func (sr *signedRecords) caughtUp(now time.Time) bool {
	sr.noteTurn(now)
	sr.checkCatchUp(now)
	return !sr.catchUp.awaitsRunningPeer()
}

// rolesSynchronized reports whether the node has fetched the grants and evictions that it missed before it
// started, or has stopped waiting for them. See [Machine.RolesSynchronized].
func (sr *signedRecords) rolesSynchronized() bool { return sr.catchUp.synchronized }

// resumedAt returns when the node started or its suspension ended, as long as calls that depend on a role must
// wait, and otherwise the zero time. See [Machine.Resumed].
func (sr *signedRecords) resumedAt(now time.Time) (at time.Time, all bool) {
	sr.noteTurn(now)
	return sr.catchUp.resumed, sr.catchUp.awaitsRunningPeer()
}
