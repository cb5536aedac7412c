package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// makeSpace drops a peer from a full view in favor of c, and reports whether it could. It never drops an active peer.
func (m *Machine) makeSpace(now time.Time, c *view.MemberRecord) bool {
	dropped, ok := m.view.Squeeze(c)
	if ok {
		m.forget(now, dropped)
	}
	return ok
}

// admitToFullView adds a member that asks or agrees to be an active peer, because in a large network some
// view must hold it. It does so at most once per urgentSpacing.
func (m *Machine) admitToFullView(now time.Time, from pki.ID, c *view.MemberRecord) {
	if now.Before(m.active.nextDisplace) || m.mode() != pki.Server {
		return
	}
	if m.makeSpace(now, c) {
		m.active.nextDisplace = now.Add(urgentSpacing)
		m.learn(now, from, c)
	}
}

// admitResponder adds a server that has answered a join to a full view, if it can become an active peer.
func (m *Machine) admitResponder(now time.Time, resp JoinResponse) {
	c := resp.MemberRecord
	switch {
	case len(m.active.ids) >= m.maxActive():
	case m.mode() == pki.Client:
		// The server now lists this node, and would declare it dead without further calls.
		if m.makeSpace(now, c) {
			m.learn(now, c.ID, c)
		}
	case resp.Active:
		m.admitToFullView(now, c.ID, c)
	}
}

// resurrect restores a dead peer that has recovered. If the view has filled up, a peer from the
// same branch is dropped. If none can be, the peer is forgotten rather than wrongly listed as dead.
// A flapping member thus displaces only peers that its own nominators admitted, and liveness.FailureHistory
// limits how often.
func (m *Machine) resurrect(now time.Time, e *view.Entry) (was view.State, ok bool) {
	makeSpace := m.makeSpace
	if e.Pinned { // calls are waiting for it
		makeSpace = m.makeSpaceForPin
	}

	was, dropped, ok := m.view.Revive(now, e.ID)
	if !ok && makeSpace(now, e.MemberRecord) {
		was, dropped, ok = m.view.Revive(now, e.ID)
	}
	switch {
	case !ok:
		m.drop(now, e.ID)
	case !dropped.IsZero():
		m.forget(now, dropped)
	}
	return was, ok
}

// readmit stores the member record of a peer that returns to a full view after a leave or eviction.
// Member records cost their owner less than heartbeats, so displacing a peer for one is
// rate-limited. Beyond that rate, the peer is forgotten and arrives like any other.
func (m *Machine) readmit(now time.Time, c *view.MemberRecord) view.Verdict {
	e := m.view.Get(c.ID)
	wasOut := e != nil && (e.State == view.Left || e.State == view.Evicted)
	if !wasOut || c.Sequence == e.Sequence {
		return view.Full
	}
	hasty := now.Before(m.active.nextDisplace) && !e.Pinned // calls are waiting for a pinned peer
	if hasty || !m.makeSpace(now, c) {
		m.drop(now, c.ID)
		return view.Full
	}
	m.active.nextDisplace = now.Add(urgentSpacing)
	if m.storeRecord(now, c).Server() {
		m.queue(now, c.ID)
	}
	return view.Newer
}
