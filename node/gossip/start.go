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
	if soon := now.Add(m.interval(now) / startExchanges); m.gathering(now) && !m.view.Full() && soon.Before(m.nextExchange) {
		m.nextExchange = soon
	}
}

// cancelForwarding removes the pushes queued from the given index on, if the node is starting. To a
// new node everything is news, but its peers already know it. The node's own member record stays
// queued, as peers may have one from an earlier run.
func (m *Machine) cancelForwarding(now time.Time, from int) {
	if m.detector.Starting(now) {
		own := slices.DeleteFunc(m.outbox.pending[from:], func(p pending) bool { return p.id != m.ID() })
		m.outbox.pending = m.outbox.pending[:from+len(own)]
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
func (m *Machine) dialNext(now, again time.Time) {
	if len(m.active.ids) > 0 || m.left {
		return
	}
	m.dialLost(now, 1)
	if again.Before(m.nextCheck) {
		m.nextCheck, m.nextRound = again, again
	}
}

// dialLost dials up to n cached members, within the limit of startDials.
func (m *Machine) dialLost(now time.Time, n int) {
	if now.Sub(m.cache.dialledAt) >= checkInterval {
		m.cache.dialled, m.cache.dialledAt = 0, now
	}
	candidates, _, _ := m.lost(now, min(n, startDials-m.cache.dialled))
	for _, id := range candidates {
		m.cache.dialled++
		m.join(now, id)
	}
}
