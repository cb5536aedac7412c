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
func (m *Machine) startCatchUp(now time.Time) {
	c, chain := &m.catchUp, m.cfg.Chain
	m.beginCatchUp(now)
	c.since = time.Time{}
	c.resumed = now
	c.lastTurn = now.Round(0)
	// A node with an empty address cache still has its nominator or acceptor to wait for, unless it is the first node.
	sponsored := chain.Depth() > 1 && m.checkChain(now, chain.Until(chain.Depth()-2)) == nil
	othersExist := sponsored || m.laterRoot(chain)
	if len(m.cache.entries) == 0 && othersExist {
		c.anyPeer = true
		c.deadline = now.Add(catchUpLimit)
	}
	m.checkCatchUp(now)
}

// beginCatchUp starts to wait for the members in the address cache.
func (m *Machine) beginCatchUp(now time.Time) {
	c := &m.catchUp
	c.pending = map[pki.ID]awaitedPeer{}
	c.confirmed = 0
	c.withGrants = 0
	c.since = now
	c.deadline = time.Time{}
	for _, a := range m.cache.entries {
		c.pending[a.ID] = awaitedPeer{}
	}
	m.excuseFormerMembers(now)
	m.nextCheck = earliest(m.nextCheck, now)
}

// excuseFormerMembers stops waiting for the peers that are evicted or whose membership has expired.
// After a start, they are not in the view, so their chains come from the record of admissions.
func (m *Machine) excuseFormerMembers(now time.Time) {
	if len(m.catchUp.pending) == 0 {
		return
	}
	for _, r := range m.admissions.All().Records {
		id := r.Chain.Subject().ID()
		if i, ok := m.cache.find(id); ok && m.cache.entries[i].Chain == r.Chain.Hash() && m.checkChain(now, r.Chain) != nil {
			delete(m.catchUp.pending, id)
		}
	}
}

// noteTurn begins a catch-up if the node has been suspended since its previous turn.
func (m *Machine) noteTurn(now time.Time) {
	c, wall := &m.catchUp, now.Round(0)
	if wall.Sub(c.lastTurn) > records.SuspendedAfter && !m.left {
		m.beginCatchUp(now)
		c.resumed = now
		c.lastContact = wall
	}
	c.lastTurn = wall
}

// NoteContact records a request or response from a peer.
func (m *Machine) NoteContact(now time.Time) {
	m.noteTurn(now)
	c, wall := &m.catchUp, now.Round(0)
	if !c.lastContact.IsZero() && wall.Sub(c.lastContact) > awayAfter {
		m.beginCatchUp(now)
	}
	c.lastContact = wall
	if c.deadline.IsZero() {
		c.deadline = now.Add(catchUpLimit)
	}
}

// askAwaitedPeers exchanges with a few pending peers, the active ones first, so that calls need not wait
// for the regular exchanges. A node that has just started joins its peers anyway.
func (m *Machine) askAwaitedPeers(now time.Time) {
	c := &m.catchUp
	justStarted := c.since.IsZero()
	nothingWaits := c.resumed.IsZero() && c.deadline.IsZero()
	if c.pending == nil || justStarted || nothingWaits || m.Overloaded() {
		return
	}
	asked := 0
	for _, id := range slices.Concat(m.active.ids, m.view.IDs()) {
		if _, pending := c.pending[id]; pending && asked < catchUpQuorum && !m.peerState(id).exchanging && m.due(now, m.peerState(id)) {
			m.exchange(now, id)
			asked++
		}
	}
}

// syncedWith records that a peer had nothing more to pull of one table at the time asOf.
func (m *Machine) syncedWith(now, asOf time.Time, id pki.ID, kind RecordKind) {
	c := &m.catchUp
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
			if m.carries(id, Rulings) {
				c.confirmed++
			}
			if m.carries(id, Grants) {
				c.withGrants++
			}
		}
	}
	m.checkCatchUp(now)
}

// noteStopped records that a peer is not running.
func (m *Machine) noteStopped(now time.Time, id pki.ID) {
	if _, pending := m.catchUp.pending[id]; pending {
		m.catchUp.pending[id] = awaitedPeer{stopped: true}
		m.checkCatchUp(now)
	}
}

// checkCatchUp releases what no longer has to wait. Roles wait for stopped peers too, because the only
// one that runs may be the member whose role was removed.
func (m *Machine) checkCatchUp(now time.Time) {
	if m.left {
		return
	}
	c := &m.catchUp
	heardFromAll := len(c.pending) == 0 && !c.anyPeer
	done := heardFromAll || c.withGrants >= catchUpQuorum
	callsWait := !c.resumed.IsZero()
	if callsWait && (done || now.Sub(c.resumed) >= catchUpLimit) {
		if !done && !m.grants.Set().IsEmpty() {
			m.emit(KindRoles, Warning, pki.ID{}, "synchronized grants with only %s in %s; the stored grants count, "+
				"and may include roles that have been removed", counted(c.withGrants, "peer"), catchUpLimit)
		}
		c.resumed = time.Time{}
		c.synchronized = true
		m.effects.Roles = true
	}
	timedOut := !c.deadline.IsZero() && !now.Before(c.deadline)
	if done || timedOut {
		c.pending = nil
		c.anyPeer = false
	}
	m.releaseBroadcasts(now)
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

// CaughtUp reports whether the node has fetched the access records that it may have missed, from
// enough of the peers that are running.
func (m *Machine) CaughtUp(now time.Time) bool {
	m.noteTurn(now)
	m.checkCatchUp(now)
	return !m.catchUp.awaitsRunningPeer()
}

// RolesSynchronized reports whether the node has fetched the grants and evictions that it missed
// before it started, or has stopped waiting for them. Effects.Roles reports a change.
func (m *Machine) RolesSynchronized() bool { return m.catchUp.synchronized }

// Resumed returns when the node started or its suspension ended, as long as calls that depend on a role
// must wait, and otherwise the zero time. All says whether other calls must wait too. It has no effects.
func (m *Machine) Resumed(now time.Time) (at time.Time, all bool) {
	m.noteTurn(now)
	return m.catchUp.resumed, m.catchUp.awaitsRunningPeer()
}
