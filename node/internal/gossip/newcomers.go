package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxNewcomers = 16

	// A newcomer is first dialed after newcomerPause, when most have started and introduced themselves. The
	// pause then grows with its age, up to lastRetry.
	newcomerPause = 5 * time.Second
	newcomerLife  = 24 * time.Hour
)

// A newcomer has joined through this node and has not started yet. If it registered through a forwarded
// port, it may have no route to any member, so this node dials it. It is not in the address cache, whose
// members count as lost while they do not answer.
type newcomer struct {
	record       *view.MemberRecord
	joined, next time.Time
}

// awaitNewcomer remembers to dial a newcomer. It keeps only the latest maxNewcomers.
func (m *Machine) awaitNewcomer(now time.Time, record *view.MemberRecord) {
	m.newcomers = append(m.newcomers, newcomer{record: record, joined: now, next: now.Add(newcomerPause)})
	m.newcomers = m.newcomers[max(0, len(m.newcomers)-maxNewcomers):]
}

// dialNewcomers dials the newcomers that are due, and forgets those that have started, joined more than newcomerLife
// ago or lost their membership.
func (m *Machine) dialNewcomers(now time.Time) {
	m.newcomers = slices.DeleteFunc(m.newcomers, func(n newcomer) bool {
		return m.view.Get(n.record.ID) != nil || m.cache.has(n.record.ID) || now.Sub(n.joined) > newcomerLife ||
			m.records.checkChain(now, n.record.Chain) != nil
	})
	for i, n := range m.newcomers {
		if !now.Before(n.next) && !m.peerState(n.record.ID).joining {
			m.newcomers[i].next = now.Add(min(max(newcomerPause, now.Sub(n.joined)/4), lastRetry))
			m.join(now, n.record.ID)
		}
	}
}

// newcomerAddresses returns the addresses with which a newcomer last joined, or nil.
func (m *Machine) newcomerAddresses(id pki.ID) []string {
	for _, n := range slices.Backward(m.newcomers) {
		if n.record.ID == id {
			return n.record.Addresses
		}
	}
	return nil
}
