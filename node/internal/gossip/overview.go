package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// An Overview is the part of a [Peer] that programs see. It lacks the evidence behind the figures, which is most of
// the cost of a [Snapshot].
type Overview struct {
	*view.MemberRecord
	State      view.State
	Age        time.Duration
	Latency    time.Duration // 0 if not measured yet
	Group      string        // the letter of its latency group; empty if none
	Divergence float64
	Comparable bool // whether Divergence is valid
	DataSync   Sync
	Roles      pki.Roles
}

// Overviews returns an Overview of each listed peer, sorted by ID.
func (m *Machine) Overviews(now time.Time) []Overview {
	letters := m.latencies.Letters()
	out := make([]Overview, 0, len(m.view.Entries()))
	for _, e := range m.view.Entries() {
		if !e.Listed() {
			continue
		}
		o := Overview{MemberRecord: e.MemberRecord, State: e.State, Age: m.detector.Age(now, e), DataSync: m.dataSync(e), Roles: m.heldRoles(e)}
		o.Divergence, o.Comparable = m.divergence(e)
		if estimate := m.latencies.Estimate(now, e); estimate.N > 0 {
			o.Latency = estimate.RTT
			o.Group = letters[e.ID]
		}
		out = append(out, o)
	}
	return out
}

// OwnOverview returns an Overview of this node, which has no measurements.
func (m *Machine) OwnOverview(now time.Time) Overview {
	return Overview{MemberRecord: m.ownRecord, State: view.Alive, Age: m.Heartbeat(now).Age, Roles: m.records.grants.Set().Of(m.cfg.Chain).Roles}
}

// heldRoles returns the roles that a peer holds. An evicted one holds none.
func (m *Machine) heldRoles(e *view.Entry) (held pki.Roles) {
	if e.State != view.Evicted {
		held = m.records.rolesOf(e.Chain).Roles
	}
	return held
}
