package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/pki"
)

const (
	// catchUpQuorum is how many peers a returning node compares its revocation records with.
	catchUpQuorum = 3

	// catchUpLimit is how long it waits for them after its first contact with any peer.
	catchUpLimit = 10 * time.Second

	// awayAfter is how long a node must have had no contact to catch up again.
	awayAfter = time.Minute
)

// catchUp is the state of fetching the evictions that a node missed while it was away. The first
// peer that it hears from may be an evicted one, so it holds broadcasts until others have answered.
// Only peers that it knew before count, because an attacker can create new ones.
type catchUp struct {
	pending     map[pki.ID]bool // the peers not heard from yet; nil once the node has caught up
	confirmed   int
	deadline    time.Time // zero before the first contact
	lastContact time.Time // on the wall clock, which also advances while the machine sleeps
	held        []broadcasts.Sealed
}

func (m *Machine) beginCatchUp() {
	c := &m.catchUp
	c.pending, c.confirmed, c.deadline = nil, 0, time.Time{}
	for _, a := range m.cache.entries {
		if c.pending == nil {
			c.pending = map[pki.ID]bool{}
		}
		c.pending[a.ID] = true
	}
}

// NoteContact records a request or response from a peer.
func (m *Machine) NoteContact(now time.Time) {
	c, wall := &m.catchUp, now.Round(0)
	if !c.lastContact.IsZero() && wall.Sub(c.lastContact) > awayAfter {
		m.beginCatchUp()
	}
	if c.lastContact = wall; c.deadline.IsZero() {
		c.deadline = now.Add(catchUpLimit)
	}
}

// caughtUpWith stops waiting for a peer. Confirmed is true if this node has all of the peer's
// revocation records, and false if the peer is not running or cannot have any.
func (m *Machine) caughtUpWith(now time.Time, id pki.ID, confirmed bool) {
	c := &m.catchUp
	if !c.pending[id] {
		return
	}
	delete(c.pending, id)
	if confirmed {
		c.confirmed++
	}
	m.checkCatchUp(now)
}

// checkCatchUp delivers the held broadcasts once the node has caught up.
func (m *Machine) checkCatchUp(now time.Time) {
	c := &m.catchUp
	waiting := len(c.pending) > 0 && c.confirmed < catchUpQuorum && (c.deadline.IsZero() || now.Before(c.deadline))
	if waiting || m.left {
		return
	}
	if len(c.held) > 0 {
		m.broadcastsChanged()
		m.deliver(now, c.held)
	}
	c.pending, c.held = nil, nil
}

// CaughtUp reports whether the node has fetched the evictions that it may have missed.
func (m *Machine) CaughtUp(now time.Time) bool {
	m.checkCatchUp(now)
	return m.catchUp.pending == nil
}
