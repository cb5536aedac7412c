package gossip

import (
	"slices"
	"time"
)

// These apply while a node starts, possibly together with a whole network on one machine.
const (
	startActive    = 3                      // active peers to seek; further handshakes can wait
	startExchanges = 4                      // exchanges per interval while new peers keep arriving
	startDials     = 32                     // dials of cached addresses per checkInterval, without active peers
	absentRetry    = 200 * time.Millisecond // first backoff after a refused connection, without active peers; such dials are cheap
)

// gathering reports whether this node is starting and has just discovered a peer.
func (m *Machine) gathering(now time.Time) bool { return m.detector.Gathering(now, m.cfg.Interval) }

// hastenExchange brings the next exchange forward while new peers arrive, because pushes miss some
// of them. It does nothing if the view is full.
func (m *Machine) hastenExchange(now time.Time) {
	if soon := now.Add(m.jitteredInterval(now) / startExchanges); m.gathering(now) && !m.view.Full() && soon.Before(m.nextExchange) {
		m.nextExchange = soon
	}
}

// cancelForwarding removes the pending pushes after the first queuedBefore, if the node is starting. To a new node
// every member record is new, but its peers already have those records. The node's own member record stays queued, as
// peers may have one from an earlier run.
func (m *Machine) cancelForwarding(now time.Time, queuedBefore int) {
	if m.detector.Starting(now) {
		own := slices.DeleteFunc(m.outbox.pending[queuedBefore:], func(p pending) bool { return p.id != m.ID() })
		m.outbox.pending = m.outbox.pending[:queuedBefore+len(own)]
	}
}

// firstRetry returns the first backoff after a failed call.
func (m *Machine) firstRetry(how Failure) time.Duration {
	if how == Absent && len(m.active.ids) == 0 {
		return absentRetry
	}
	return firstRetry
}

// dialNext dials another cached member after a refused connection, and schedules the retry. A node
// without active peers must quickly find the first running member among many that have not started.
func (m *Machine) dialNext(now, retryAt time.Time) {
	if len(m.active.ids) > 0 || m.left {
		return
	}
	m.dialLost(now, 1)
	if retryAt.Before(m.nextCheck) {
		m.nextCheck, m.nextRound = retryAt, retryAt
	}
}

// dialLost dials up to limit cached members, within the limit of startDials.
func (m *Machine) dialLost(now time.Time, limit int) {
	if now.Sub(m.cache.dialledAt) >= checkInterval {
		m.cache.dialled, m.cache.dialledAt = 0, now
	}
	candidates, _, _ := m.lostMembers(now, min(limit, startDials-m.cache.dialled))
	for _, id := range candidates {
		m.cache.dialled++
		m.join(now, id)
	}
}
