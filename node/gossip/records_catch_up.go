package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	// catchUpQuorum is how many peers a returning node compares its access records with.
	catchUpQuorum = 3

	// catchUpLimit is how long it waits for them.
	catchUpLimit = records.CatchUpLimit

	// awayAfter is how long a running node must have had no contact to catch up again.
	awayAfter = time.Minute
)

// catchUp is the state of fetching the access records that a node missed while it was stopped,
// suspended or cut off. The first peer that it hears from may be the one that was removed, so it waits
// for others. Only servers that it knew before count, because an attacker can create new members.
type catchUp struct {
	pending    map[pki.ID]awaitedPeer // nil once the node has caught up
	anyPeer    bool                   // the node knows no peer, so the first one counts
	confirmed  int                    // peers that have nothing more to pull
	withGrants int                    // those of them whose version carries grants
	since      time.Time              // what a peer sent before this time is outdated; zero after a start
	deadline   time.Time              // zero before the first contact

	// resumed is when the node started or its suspension ended. It is zero once calls no longer wait.
	// A node that is only cut off keeps serving, because that can last any length of time.
	resumed      time.Time
	synchronized bool // resumed has been zero since the start

	// On the wall clock, which also advances while the host sleeps.
	lastContact, lastTurn time.Time
}

// An awaitedPeer is a peer that a returning node waits for.
type awaitedPeer struct {
	synced  [NumRecordKinds]bool
	stopped bool // its host has refused a connection
}

// startCatchUp begins the catch-up of a new machine.
func (sr *signedRecords) startCatchUp(now time.Time) {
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
	sr.checkCatchUp(now)
}

// beginCatchUp starts to wait for the members in the address cache.
func (sr *signedRecords) beginCatchUp(now time.Time) {
	c := &sr.catchUp
	c.pending = map[pki.ID]awaitedPeer{}
	c.confirmed = 0
	c.withGrants = 0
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
		c.lastContact = wall
	}
	c.lastTurn = wall
}

// noteContact records a request or response from a peer.
func (sr *signedRecords) noteContact(now time.Time) {
	sr.noteTurn(now)
	c := &sr.catchUp
	wall := now.Round(0) // as in noteTurn
	if !c.lastContact.IsZero() && wall.Sub(c.lastContact) > awayAfter {
		sr.beginCatchUp(now)
	}
	c.lastContact = wall
	if c.deadline.IsZero() {
		c.deadline = now.Add(catchUpLimit)
	}
}

// askAwaitedPeers exchanges with a few pending peers, the active ones first, so that calls need not wait
// for the regular exchanges. A node that has just started joins its peers anyway.
func (sr *signedRecords) askAwaitedPeers(now time.Time) {
	c := &sr.catchUp
	justStarted := c.since.IsZero()
	nothingWaits := c.resumed.IsZero() && c.deadline.IsZero()
	if c.pending == nil || justStarted || nothingWaits || sr.host.Overloaded() {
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

// syncedWith records that a peer had nothing more to pull of one table at the time asOf. The peer is no longer awaited
// once that holds for every table of access records.
func (sr *signedRecords) syncedWith(now, asOf time.Time, id pki.ID, kind RecordKind) {
	c := &sr.catchUp
	peer, known := c.pending[id]
	counts := known || c.anyPeer
	if counts && !asOf.Before(c.since) {
		peer.synced[kind] = true
		peer.stopped = false
		c.pending[id] = peer
		if !slices.ContainsFunc(accessKinds, func(k RecordKind) bool { return !peer.synced[k] }) {
			delete(c.pending, id)
			c.anyPeer = false
			// A version that lacks a table has nothing to pull either, which confirms nothing.
			if sr.carries(id, Rulings) {
				c.confirmed++
			}
			if sr.carries(id, Grants) {
				c.withGrants++
			}
		}
	}
	sr.checkCatchUp(now)
}

// noteStopped records that a peer is not running.
func (sr *signedRecords) noteStopped(now time.Time, id pki.ID) {
	if _, pending := sr.catchUp.pending[id]; pending {
		sr.catchUp.pending[id] = awaitedPeer{stopped: true}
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
	heardFromAll := len(c.pending) == 0 && !c.anyPeer
	done := heardFromAll || c.withGrants >= catchUpQuorum
	callsWait := !c.resumed.IsZero()
	if callsWait && (done || now.Sub(c.resumed) >= catchUpLimit) {
		if !done && !sr.grants.Set().IsEmpty() {
			sr.emit(KindRoles, Warning, pki.ID{}, "synchronized grants with only %s in %s; the stored grants count, "+
				"and may include roles that have been removed", counted(c.withGrants, "peer"), catchUpLimit)
		}
		c.resumed = time.Time{}
		c.synchronized = true
		sr.effects.Roles = true
	}
	timedOut := !c.deadline.IsZero() && !now.Before(c.deadline)
	if done || timedOut {
		c.pending = nil
		c.anyPeer = false
	}
	sr.releaseBroadcasts(now)
}

// awaitsRunningPeer reports whether a peer that may be running still has to confirm.
func (c *catchUp) awaitsRunningPeer() bool {
	for _, w := range c.pending { // the order does not matter
		if !w.stopped {
			return c.confirmed < catchUpQuorum
		}
	}
	return c.anyPeer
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
