package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Doubted reports whether a peer is out of the query order only because calls to it go unanswered, so that its
// services may work or soon return. That excludes a peer that has exited, stalled or rejected this node, and
// one that has been dead for patience.Limit. e may be nil.
func (m *Machine) Doubted(now time.Time, e *view.Entry) (d patience.Doubt, ok bool) {
	if e == nil || !e.Server() {
		return d, false
	}
	d.Dead = e.State == view.Dead
	unreachable := e.Unreachable && liveness.Monitored(e)
	if !d.Dead && !unreachable {
		return d, false
	}
	a, since := m.peerState(e.ID), e.Since
	if e.Unreachable {
		since = e.UnreachedAt
	}
	if d.Dead {
		since = latest(since, a.working)
	}
	d.Alive = !d.Dead && liveness.OneWay(e)
	d.Recent = now.Sub(since) < patience.Limit
	d.Closed = a.lastFailure == Absent
	if a.lastFailure == Declined && !d.Dead {
		return d, false
	}
	if v := m.detector.Verdict(e); d.Dead {
		silent := v != nil && v.Cause != liveness.CauseExited && v.Cause != liveness.CauseStalled
		return d, silent && d.Recent && !a.stalled.After(e.Since)
	}
	return d, true
}

// noteDeadAnswer records whether a dead peer that has answered a probe makes progress. It can stay dead
// although it does, until its next heartbeat or while it is flapping.
func (m *Machine) noteDeadAnswer(now time.Time, e *view.Entry, reported view.Beat) {
	if a := m.peerState(e.ID); reported.Age > max(m.detector.Limit(e), 2*e.Period) {
		a.stalled = now
	} else {
		a.working = now
	}
}

// Await probes a peer that calls depend on, even if it is dead, unless it has just done so. The node then
// notices the peer's return as soon as a new TCP connection would.
func (m *Machine) Await(now time.Time, id pki.ID) {
	e := m.view.Get(id)
	if e == nil || !e.Server() || e.State == view.Left || e.State == view.Evicted || m.left {
		return
	}
	if a := m.peerState(id); now.Sub(a.awaited) >= probeSpacing && (!m.Overloaded() || !m.Probing(id)) {
		a.awaited = now
		m.sendProbe(now, e)
	}
}
