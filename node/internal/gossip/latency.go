package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/pki"
)

type (
	// A Place is one peer's entry in the virtual query order.
	Place = latency.Place

	// A Path holds the RTT measurements for one peer.
	Path = latency.Path

	// A Group is a latency group: a set of peers with similar RTTs from this node.
	Group = latency.MeasuredGroup

	// A Member is one peer in a latency group.
	Member = latency.GroupMember
)

// measureTimeout limits one RTT probe, including its handshake.
const measureTimeout = 5 * time.Second

// Order returns the current virtual query order, which lists each eligible peer once.
func (m *Machine) Order(now time.Time) []Place { return m.latencies.Order(now) }

// Warm reports whether an idle connection to the peer should stay open.
func (m *Machine) Warm(id pki.ID) bool {
	if m.Connected(id) || slices.Contains(m.ring.quiet, id) {
		return true
	}
	eitherQuiet := m.quiet() || m.quietPeer(id)
	return !eitherQuiet && m.latencies.Warm(id)
}

// Timed records the round trips that this node measured during a peer's RTT probe.
func (m *Machine) Timed(now time.Time, id pki.ID, rtts []time.Duration) {
	m.latencies.Visited(now, id, rtts)
	if m.Active(id) {
		m.reach.noteCall(now, id, PingRequest{})
	}
}

// measure sends the RTT probes that are due.
func (m *Machine) measure(now time.Time) {
	m.latencies.Starting = m.detector.Starting(now)
	m.latencies.Idle = m.idle(now)
	m.latencies.Partial = !m.Whole(now)
	var dialable func(pki.ID) bool
	if m.unreachable {
		dialable = func(id pki.ID) bool { return !m.peerState(id).joining && m.peerState(id).mayDial(now) }
	}
	shortOfCPU := m.detector.Strained() || m.Overloaded()
	pings := m.latencies.Pings(now, m.active.ids, shortOfCPU, dialable)
	m.sendPings(now, m.skipQuieter(now, pings))
}

// skipQuieter cancels the round-robin probes of peers that are quieter than this node, and returns the others. Each
// would cost such a peer a handshake, and it measures the RTT itself. The tracker knows only whether this node is quiet
// at all.
func (m *Machine) skipQuieter(now time.Time, pings []latency.Ping) []latency.Ping {
	kept := pings[:0]
	for _, p := range pings {
		e := m.view.Get(p.To)
		if e.Active || e.Unreachable || !m.quieter(e) {
			kept = append(kept, p)
		} else {
			m.latencies.Answered(now, p.To, nil)
		}
	}
	return kept
}

// MeasureProviders probes those providers of a service in use that lack RTT samples. It does so even
// on a starting or busy node, because calls need a rough estimate at once. Call it every few seconds
// and whenever the order changes.
func (m *Machine) MeasureProviders(now time.Time, ids []pki.ID) {
	if !m.left {
		m.sendPings(now, m.latencies.PingProviders(now, ids, m.Overloaded()))
	}
}

// sendPings sends the RTT probes. A probe of several round trips gets a longer timeout.
func (m *Machine) sendPings(now time.Time, pings []latency.Ping) {
	for _, p := range pings {
		m.send(now, p.To, PingRequest{Count: p.Count})
		if p.Count > 1 {
			m.effects.lastSend().Timeout = measureTimeout
		}
	}
}

// reportOrder emits an event for the peers that have entered or left the query order.
func (m *Machine) reportOrder() {
	if m.cfg.Terse {
		return
	}
	if moves := m.latencies.Moves(); moves != "" {
		m.emit(KindOrder, Info, pki.ID{}, "%s", moves)
	}
}
