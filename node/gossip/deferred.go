package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/pki"
)

// This file supports drivers that save in the background and defer the effects that depend on it.

// RestartCall records that the driver makes a call only now, so that the delay does not count
// toward the peer's response time.
func (m *Machine) RestartCall(now time.Time, call uint64) {
	if c := m.calls.open[call]; c != nil {
		c.begun = now
	}
}

// RulingHashes returns the hashes of all revocation records.
func (m *Machine) RulingHashes() []uint64 { return m.rulings.Hashes() }

// PostponeBroadcast records that the driver did not emit the event for a broadcast. The node then
// accepts that broadcast again after a restart. Call it only after [Machine.Leave].
func (m *Machine) PostponeBroadcast(id broadcasts.ID) {
	b := broadcasts.Sealed{Broadcast: pki.Broadcast{Sender: id.Sender, Number: id.Number}}
	m.catchUp.held = append(m.catchUp.held, b)
	m.effects.Save.HeardChanged = true
}
