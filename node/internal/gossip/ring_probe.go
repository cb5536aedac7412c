package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A ring is the state of the ring probe: once a round, every node probes its successor in the order
// of IDs. Exchanges go to random peers, so without this probe a stopped node could go several
// seconds without a call, and a node could wait as long for the incoming call that a verdict needs.
// In an idle network, a stream replaces the probe; see ring_stream.go.
type ring struct {
	successor pki.ID    // zero if there is none
	answered  bool      // it has answered since it became the successor
	next      time.Time // earliest time of the next probe
	control   time.Time // when an idle node tests its own connectivity, unless the successor has answered
	quiet     []pki.ID  // the quieter peers before the successor, which this node watches too
}

// advanceRing does the work of the ring that is due between two rounds.
func (m *Machine) advanceRing(now time.Time) {
	passed := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	if passed(m.following.overdue) {
		// A probe that met the failure would have been sent a round trip before the heartbeat was due.
		m.resumeProbes(now, streamGrace+m.peerState(m.following.id).roundTrips.slowest)
	}
	if passed(m.follower.due) {
		m.streamHeartbeat(now)
	}
	if passed(m.ring.control) {
		m.ring.control = time.Time{}
		m.sendControl(now)
	}
}

// sendControl probes the quickest other peer while the ring probe is overdue. The answer shows that the fault is not this node's own.
func (m *Machine) sendControl(now time.Time) {
	var others []*view.Entry
	for i, id := range m.active.ids {
		if e := m.linked(i); liveness.Monitored(e) && id != m.ring.successor && !m.quieter(e) {
			others = append(others, e)
		}
	}
	if len(others) == 0 {
		m.nextExchange = now // with a quiet peer, perhaps
		return
	}
	byTimeout := func(a, b *view.Entry) int { return cmp.Compare(m.responseTimeout(a.ID), m.responseTimeout(b.ID)) }
	m.sendProbe(now, slices.MinFunc(others, byTimeout))
}

// probeSuccessor sends the ring probe if it is due, and takes the time late from its timeout. A partial view sends
// none, because its successor is not the true one: some nodes would be probed by many peers, and others by none.
func (m *Machine) probeSuccessor(now time.Time, late time.Duration) {
	if now.Before(m.ring.next) || m.mode() != pki.Server || m.busy(now) {
		return
	}

	previous := m.ring
	m.ring = ring{next: now.Add(m.cfg.Interval - 2*roundSlack)} // rounds may come this early
	if !m.Whole(now) {
		return
	}

	e, quiet := m.successor()
	for _, q := range quiet {
		m.ring.quiet = append(m.ring.quiet, q.ID)
		lastExchange := latest(q.HashAt, m.peerState(q.ID).exchanged)
		if now.Sub(lastExchange) >= q.QuietPace() {
			m.exchange(now, q.ID)
		}
	}

	if e == nil {
		return
	}
	m.ring.successor = e.ID
	m.ring.answered = previous.answered && previous.successor == e.ID
	if m.follows(now, e.ID) {
		return
	}

	m.stopFollowing()
	m.sendProbe(now, e)
	probe := m.effects.lastSend()
	probe.Timeout -= min(late, probe.Timeout/2)
	if m.idle(now) {
		m.ring.control = now.Add(probe.Timeout / 3)
	}
}

// successor returns the next peer by ID, or nil, and the peers before it that are quieter than this node. It skips the
// peers that are probed anyway because they are suspected or unreachable.
func (m *Machine) successor() (next *view.Entry, quiet []*view.Entry) {
	entries := m.view.Entries()
	first, _ := slices.BinarySearchFunc(m.view.IDs(), m.id, pki.ID.Compare)
	for i := range entries {
		switch e := entries[(first+i)%len(entries)]; {
		case !liveness.Monitored(e) || e.Unreachable || m.detector.Suspects(e.ID):
		case !m.quieter(e):
			return e, quiet
		default:
			quiet = append(quiet, e)
		}
	}
	return nil, quiet
}

// successorFirst adds the successor to the recipients of a report, so that the ring reaches the members
// that random choice misses.
func (m *Machine) successorFirst(ids []pki.ID) []pki.ID {
	if e, _ := m.successor(); e != nil && !m.ring.successor.IsZero() {
		return lists.ToFront(ids, e.ID)
	}
	return ids
}

// Connected reports whether this node keeps a connection to the peer in regular use: the peer is
// active, or is this node's successor and has answered.
func (m *Machine) Connected(id pki.ID) bool {
	answeringSuccessor := id == m.ring.successor && m.ring.answered
	return m.Active(id) || answeringSuccessor
}
