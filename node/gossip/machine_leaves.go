package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// This file connects the recent leaves to the machine.

// learnLeave handles the member record of a server's leave that is newer than what a partial view holds. The leave is
// passed on in any case, but only that of a listed peer enters the view. The others would displace its dead peers, and
// fill the address cache and the record of admissions.
func (m *Machine) learnLeave(now time.Time, from pki.ID, c *view.Contact) view.Verdict {
	m.leaves.takeRecord(now, from, c)
	if m.view.Get(c.ID) == nil {
		return view.Old
	}
	m.storeRecord(now, c)
	return view.Newer
}

// peerLeft carries out the leave of a peer that the view has just marked as left.
func (m *Machine) peerLeft(now time.Time, id pki.ID) {
	// In a large network, some peer has always just left, so the view would never be calm. It is not calm anyway until
	// it has filled the free slot.
	if m.Whole(now) {
		m.markChanged(now)
	}
	m.deactivate(id)
	m.absent.noteLeave(now, id)
	m.emit(KindLeft, Info, id, "shut down gracefully")
	m.aliveChanged(now)
}
