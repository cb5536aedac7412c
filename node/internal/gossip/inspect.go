package gossip

import (
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// These methods let the simulator and package lookup inspect the machine between two calls. Their
// results belong to the machine and must not be kept or changed. Other callers use a Snapshot.

// Entries returns the peers in the view, sorted by ID.
func (m *Machine) Entries() []*view.Entry { return m.view.Entries() }

// Held returns a peer's view entry, or nil.
func (m *Machine) Held(id pki.ID) *view.Entry { return m.view.Get(id) }

// ActivePeers returns the active peers, sorted by ID.
func (m *Machine) ActivePeers() []pki.ID { return m.active.ids }

// AddressCache returns the address cache, sorted by ID.
func (m *Machine) AddressCache() []Address { return m.cache.entries }
