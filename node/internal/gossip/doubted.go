package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/view"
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

	state, since := m.peerState(e.ID), e.Since
	if e.Unreachable {
		since = e.UnreachedAt
	}
	if d.Dead {
		since = latest(since, state.working)
	}

	d.Alive = !d.Dead && liveness.OneWay(e)
	d.Recent = now.Sub(since) < patience.Limit
	d.Closed = state.lastFailure == Absent
	if state.lastFailure == Declined && !d.Dead {
		return d, false
	}

	verdict := m.detector.Verdict(e)
	if d.Dead {
		d.Gone = verdict != nil && (verdict.Cause == liveness.CauseExited || verdict.Cause == liveness.CauseStalled)
		silent := verdict != nil && !d.Gone
		stalledSinceDeath := state.stalled.After(e.Since)
		return d, silent && d.Recent && !stalledSinceDeath
	}
	return d, true
}

// noteDeadAnswer records whether a dead peer that has answered a probe is making progress. A peer that makes progress
// can still be listed as dead, until its next heartbeat or while it is flapping.
func (m *Machine) noteDeadAnswer(now time.Time, e *view.Entry, reported view.Heartbeat) {
	if state := m.peerState(e.ID); m.detector.StillStalled(e, reported) {
		state.stalled = now
	} else {
		state.working = now
	}
}

// Await probes a peer that calls depend on, even if it is dead, unless it has just done so. The node then
// notices the peer's return as soon as a new TCP connection would.
func (m *Machine) Await(now time.Time, id pki.ID) {
	e := m.view.Get(id)
	if e == nil || !e.Server() || e.State == view.Evicted || m.left {
		return
	}
	if e.State == view.Left && !m.mayMissReturn(now, e) {
		return
	}
	if state := m.peerState(id); now.Sub(state.awaited) >= probeSpacing && (!m.Overloaded() || !m.Probing(id)) {
		state.awaited = now
		m.sendProbe(now, e)
	}
}
