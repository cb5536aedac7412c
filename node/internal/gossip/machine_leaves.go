package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file connects the recent leaves to the machine.

// learnLeave handles the member record of a server's leave that is newer than what a partial view holds. The leave is
// passed on in any case, but only that of a listed peer enters the view. The others would displace its dead peers, and
// fill the address cache and the record of admissions.
func (m *Machine) learnLeave(now time.Time, from pki.ID, c *view.MemberRecord) view.Verdict {
	m.leaves.takeRecord(now, from, c)
	if m.view.Get(c.ID) == nil {
		return view.Old
	}
	m.storeRecord(now, c)
	return view.Newer
}

// markLeft carries out the verified leave notice of a peer.
func (h partHost) markLeft(now time.Time, e *view.Entry) {
	h.view.MarkLeft(now, e)
	h.peerLeft(now, e.ID)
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

// mayMissReturn reports whether a peer has left, and gossip may not bring its return. Only the views that list a member
// pass on its new record, and in a large network, no neighbor's may.
func (m *Machine) mayMissReturn(now time.Time, e *view.Entry) bool {
	return e.State == view.Left && !m.Whole(now)
}

// addSuspectsLeaves answers the hints about members that have left.
func (m *Machine) addSuspectsLeaves(now time.Time, hints []Hint, resp *HintResponse) {
	suspected := func(n view.LeaveNotice) bool {
		return slices.ContainsFunc(hints, func(h Hint) bool { return h.ID.Prefix() == n.Prefix })
	}
	m.leaves.addMissed(now, &resp.MemberRecords, &resp.LeaveNotices, suspected)
}

// leaveProof returns MemberRecord.LeaveProof for this node's next member record. A client's leave does not spread, so it
// needs none.
func (m *Machine) leaveProof() view.Link {
	// Peers that hold a record without the hash could not verify a notice. Such a record had no space for it.
	omitted := m.ownRecord != nil && m.ownRecord.LeaveProof == view.Link{}
	switch {
	case omitted || m.mode() != pki.Server:
		return view.Link{}
	case m.announcesLeave():
		return m.leaveSecret
	}
	return view.LeaveNotice{Prefix: m.id.Prefix(), Secret: m.leaveSecret}.Hash()
}
