package gossip

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// grantSync is the state of fetching the grants and evictions that a node missed while it was
// stopped. As in catchUp, only the peers that it knew before count.
type grantSync struct {
	pending   map[pki.ID][NumRecordKinds]bool // the tables that each peer has confirmed; nil once done
	anyPeer   bool                            // the node has lost its address cache
	confirmed int
	deadline  time.Time
}

func (m *Machine) beginGrantSync(now time.Time) {
	s := &m.grants.sync
	s.anyPeer = len(m.cache.entries) == 0
	if s.anyPeer && m.cfg.Chain.Depth() == 1 { // the first member is alone
		return
	}
	s.pending, s.deadline = map[pki.ID][NumRecordKinds]bool{}, now.Add(catchUpLimit)
	for _, a := range m.cache.entries {
		s.pending[a.ID] = [NumRecordKinds]bool{}
	}
}

// syncedWith records that a peer has nothing more to pull of one table. Confirmed is false if its
// version lacks that table.
func (m *Machine) syncedWith(now time.Time, id pki.ID, kind RecordKind, confirmed bool) {
	s := &m.grants.sync
	tables, known := s.pending[id]
	if !known && (!s.anyPeer || s.pending == nil) {
		return
	}
	tables[kind] = true
	s.pending[id] = tables
	if complete := tables[Rulings] && tables[Grants]; complete || !confirmed {
		delete(s.pending, id)
		if s.anyPeer = false; confirmed {
			s.confirmed++
		}
	}
	m.checkGrantSync(now)
}

// checkGrantSync ends the wait once enough peers have confirmed, or all, or at the deadline. A stopped
// peer is not excused, because the only one that runs may be the member whose role was removed.
func (m *Machine) checkGrantSync(now time.Time) {
	s := &m.grants.sync
	if s.pending == nil {
		return
	}
	if (s.anyPeer || len(s.pending) > 0) && s.confirmed < catchUpQuorum {
		if now.Before(s.deadline) {
			return
		}
		if !m.grants.Set().IsEmpty() {
			m.emit(KindRoles, Warning, pki.ID{}, "synchronized grants with only %s in %s; the stored grants count, "+
				"and may include roles that have been removed", counted(s.confirmed, "peer"), catchUpLimit)
		}
	}
	s.pending, m.effects.Roles = nil, true
}

// RolesSynchronized reports whether the node has fetched the grants and evictions that it missed
// before it started, or has stopped waiting for them. Effects.Roles reports a change.
func (m *Machine) RolesSynchronized() bool { return m.grants.sync.pending == nil }
