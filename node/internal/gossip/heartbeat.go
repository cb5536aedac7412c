package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// advanceHeartbeat produces the next heartbeat, unless the process is paused most of the time.
func (m *Machine) advanceHeartbeat(now time.Time) error {
	if m.detector.Halted(now) {
		return nil
	}
	if m.heartbeat.Sequence == view.HashChainLength {
		if err := m.newIncarnation(now); err != nil {
			return err
		}
	}
	m.heartbeat.Sequence++
	m.heartbeat.Link = m.hashChain.Link(m.heartbeat.Sequence)
	m.ownRecord.Proved(m.heartbeat)
	first := m.published.IsZero()
	m.published = now
	if first {
		m.queue(now, m.ID())
	}
	return nil
}

// Heartbeat returns this node's latest heartbeat with its current age. Its sequence is 0 before the first.
func (m *Machine) Heartbeat(now time.Time) view.Heartbeat {
	b := m.heartbeat
	if b.Sequence > 0 {
		b.Age = now.Sub(m.published)
	}
	return b
}

// ownEntry returns a view entry for this node, which is valid until the next call.
func (m *Machine) ownEntry() *view.Entry {
	m.scratch.me = view.OwnEntry(m.ownRecord, m.heartbeat, m.published)
	return &m.scratch.me
}
