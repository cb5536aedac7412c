package gossip

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// An aliveSet identifies the set of live members, including this node.
type aliveSet struct {
	hash    uint64
	at      time.Time // when it last changed
	changed time.Time // when it may have changed since the hash was computed; zero if not
}

// aliveChanged records that the set may have changed. Its hash is recomputed on demand.
func (m *Machine) aliveChanged(now time.Time) {
	m.aliveSet.changed = now
	m.latencies.PeersChanged()
}

// aliveHash returns the hash of the set of live members.
func (m *Machine) aliveHash() uint64 {
	if m.aliveSet.changed.IsZero() {
		return m.aliveSet.hash
	}
	if hash := m.hashAlive(); hash != m.aliveSet.hash {
		m.aliveSet.hash = hash
		m.aliveSet.at = m.aliveSet.changed
	}
	m.aliveSet.changed = time.Time{}
	return m.aliveSet.hash
}

// hashAlive hashes the IDs of the live servers in sorted order, with this node's own in its place.
func (m *Machine) hashAlive() uint64 {
	buf := m.scratch.ids[:0]
	ids := m.view.IDs()
	selfPending := m.mode() == pki.Server
	for i, e := range m.view.Entries() {
		if selfPending && m.id.Compare(ids[i]) < 0 {
			buf = append(buf, m.id[:]...)
			selfPending = false
		}
		if e.State == view.Alive && e.Server() {
			buf = append(buf, ids[i][:]...)
		}
	}
	if selfPending {
		buf = append(buf, m.id[:]...)
	}
	m.scratch.ids = buf
	sum := sha256.Sum256(buf)
	return binary.BigEndian.Uint64(sum[:])
}
