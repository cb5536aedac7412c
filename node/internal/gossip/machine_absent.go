package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file connects the absent members to the machine.

// orderChanged has the driver read the query order again.
func (h partHost) orderChanged() { h.latencies.RecordsChanged() }

// Refused records a call from a node that has lost its membership. It stays listed for a while
// longer, and can be reinstated.
func (m *Machine) Refused(now time.Time, c pki.Chain) {
	m.absent.recordChain(now, c)
	id := c.Subject().ID()
	if e := m.view.Get(id); e != nil && e.State == view.Evicted {
		m.view.Evict(now, id)
	}
}

// EvictionHistory returns the evicted chains that members are known to have used. The result is
// immutable, and is replaced when it changes.
func (m *Machine) EvictionHistory() *allow.History { return m.absent.evictionHistory() }

// Accepted records the chain on a member's new connection, if that member may be listed as evicted.
// Its member record can take seconds to arrive, and does not if the member only makes one call.
func (m *Machine) Accepted(now time.Time, c pki.Chain) { m.absent.noteConnection(now, c) }

// RecordAdmissions stores admissions that other nodes reported.
func (m *Machine) RecordAdmissions(now time.Time, reported []records.Admission) {
	m.absent.recordAdmissions(now, reported)
}

// SetListed names the IDs in this node's allow lists. A full table keeps their evicted admissions.
func (m *Machine) SetListed(ids []pki.ID) { m.absent.setListed(ids) }

// Admissions returns the members that this node knows of, present or absent. The first record is
// the node's own.
func (m *Machine) Admissions(now time.Time) records.AdmissionLog {
	known := m.absent.known(now)
	known.RemovalsHash = m.RemovalsHash()
	return known
}

// Namesakes returns one record for each known member, present or absent, that has or had the name text, or whose ID
// begins with it. That can include this node.
func (m *Machine) Namesakes(now time.Time, text string) []records.Admission {
	return m.absent.namesakes(now, text)
}

// Forget stops listing and dialing a peer that is dead, missing or has left, and reports whether the
// peer was listed or missing. It fails if the peer is alive or late. The peer is listed again if it
// returns.
//
// The request must come from this node or from a server-mode member, because it clears alerts.
func (m *Machine) Forget(now time.Time, id, sender pki.ID, mode pki.Mode) (bool, error) {
	return m.absent.forget(now, id, sender, mode)
}

// Absence returns why a member is not running, even if the view has dropped it.
func (m *Machine) Absence(id pki.ID) records.Absence { return m.absent.table.Absence(id) }

// Lost returns the members that are missing or went silent within Settings.DeadKeep, but that the view
// does not list, because of a restart or their age. A member can occur more than once.
func (m *Machine) Lost(now time.Time) []Missing { return m.absent.lost(now) }

// Unstarted returns the permanent servers that have joined through this node or with it as a first peer, and that it has
// never seen run. Forget removes one. A member can occur more than once.
func (m *Machine) Unstarted(now time.Time) []records.Admission { return m.absent.unstarted(now) }

// Finished returns the members that do not respond and are presumed to be finished jobs, whether or not the view lists
// them.
func (m *Machine) Finished(now time.Time) map[pki.ID]bool {
	finished := map[pki.ID]bool{}
	for key, departed := range m.absent.departed(now) {
		if departed {
			finished[key.ID()] = true
		}
	}
	return finished
}

// Expected returns the members that ought to answer queries, but that the view does not list. A view
// that does not hold the whole network cannot determine who is absent.
func (m *Machine) Expected(now time.Time) []records.Admission { return m.absent.expected(now) }
