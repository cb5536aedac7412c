package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// These methods let the simulator and package overlay inspect the machine between two calls. Their
// results belong to the machine and must not be kept or changed. Other callers use a Snapshot.

// Entries are the peers held, ordered by ID.
func (m *Machine) Entries() []*view.Entry { return m.view.Entries() }

// Held finds a peer, or nil.
func (m *Machine) Held(id pki.ID) *view.Entry { return m.view.Get(id) }

// ActivePeers are those with warm connections, ordered by ID.
func (m *Machine) ActivePeers() []pki.ID { return m.active.ids }

// Reserve is where members could be reached once, ordered by ID.
func (m *Machine) Reserve() []Address { return m.reserve.entries }

// Beat is this node's newest, as it is told now; its sequence is 0 before the first.
func (m *Machine) Beat(now time.Time) view.Beat { return m.ownBeat(now) }
