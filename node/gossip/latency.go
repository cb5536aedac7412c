package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/distance"
	"github.com/g2g-net/g2g/pki"
)

type (
	// A Place is one peer's entry in the virtual query order.
	Place = distance.Place

	// A Path holds the RTT measurements for one peer.
	Path = distance.Path

	// A Group is a latency group: a set of peers with similar RTTs from this node.
	Group = distance.Group

	// A Member is one peer in a latency group.
	Member = distance.Member
)

// measureTimeout is for the round trips of one visit, with its handshake.
const measureTimeout = 5 * time.Second

// Order is the virtual query order of now: each eligible peer once.
func (m *Machine) Order(now time.Time) []Place { return m.distances.Order(now) }

// Warm tells whether a connection to the peer stays when it is not used.
func (m *Machine) Warm(id pki.ID) bool { return m.distances.Warm(id) }

// Timed takes round trips to a peer that visited this node, as timed on this side.
func (m *Machine) Timed(now time.Time, id pki.ID, rtts []time.Duration) {
	m.distances.Visited(now, id, rtts)
	if m.Active(id) {
		m.noteCall(now, id)
	}
}

// measure asks peers for round trips. A node that starts measures none: it would measure how busy its machine is.
func (m *Machine) measure(now time.Time) {
	if m.judge.Starting(now) {
		return
	}
	var dialable func(pki.ID) bool
	if m.unreachable {
		dialable = func(id pki.ID) bool { return !m.attempt(id).joining && !now.Before(m.attempt(id).next) }
	}
	for _, p := range m.distances.Pings(now, m.active.ids, m.judge.Strained(), dialable) {
		m.send(now, p.To, PingRequest{Count: p.Count})
		if p.Count > 1 {
			m.effects.Sends[len(m.effects.Sends)-1].Timeout = measureTimeout
		}
	}
}

// tellOrder tells who came into the order, and who went, since it was last told.
func (m *Machine) tellOrder() {
	if m.cfg.Terse {
		return // a simulation's order is read by nobody
	}
	if moves := m.distances.Moves(); moves != "" {
		m.notice(KindOrder, Info, pki.ID{}, "%s", moves)
	}
}
