package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// This file keeps a node from depending for its access records on active peers that cannot or will
// not pass them on.

// crossCheckEvery is how often a node pulls from a server that is not one of its active peers.
const crossCheckEvery = 30 * time.Second

// carries reports whether a peer in the view has a version with a kind of record.
func (m *Machine) carries(id pki.ID, kind RecordKind) bool {
	return m.supports(id, m.records[kind].feature)
}

// supports reports whether a peer in the view advertises a feature.
func (m *Machine) supports(id pki.ID, feature uint32) bool {
	e := m.view.Get(id)
	return e != nil && e.Features&feature != 0
}

// otherCarrier returns a random reachable server that carries a kind of record and is not active, or nil.
func (m *Machine) otherCarrier(kind RecordKind) *view.Entry {
	others := lists.Filter(m.view.Entries(), func(e *view.Entry) bool {
		return e.Server() && e.State == view.Alive && !e.Unreachable && e.Features&m.records[kind].feature != 0 && !e.Active
	})
	if len(others) == 0 {
		return nil
	}
	return others[m.cfg.Random.IntN(len(others))]
}

// keepCarrier has a client-mode node join one more server if none of its own carries grants. Every
// version that does carries the other access records too.
func (m *Machine) keepCarrier(now time.Time) {
	if m.mode() != pki.Client || len(m.active.ids) < ClientServers || m.joining() > 0 ||
		slices.ContainsFunc(m.active.ids, func(id pki.ID) bool { return m.carries(id, Grants) }) {
		return
	}
	if e := m.otherCarrier(Grants); e != nil && m.due(now, m.peerState(e.ID)) {
		m.join(now, e.ID)
	}
}

// crossCheck pulls access records from a random server other than the active peers. A client needs
// that because all of its few servers may have been removed, and a server because older versions among
// its active peers can separate it from the rest of the network.
func (m *Machine) crossCheck(now time.Time) {
	if len(m.active.ids) == 0 || now.Before(m.nextCrossCheck) {
		return
	}
	m.nextCrossCheck = now.Add(max(crossCheckEvery, quietRounds*m.ownRecord.QuietPace()))
	var source *view.Entry // for as many kinds as possible, to save connections
	for _, kind := range slices.Backward(accessKinds) {
		olderPeer := slices.ContainsFunc(m.active.ids, func(id pki.ID) bool { return !m.carries(id, kind) })
		inUse := kind == Rulings || m.records[kind].hash() != 0
		clientDependsOnIt := m.mode() == pki.Client && inUse
		if !olderPeer && !clientDependsOnIt {
			continue
		}
		if source == nil {
			source = m.otherCarrier(kind)
		}
		if source != nil && m.carries(source.ID, kind) {
			m.pull(now, kind, source.ID, Records{})
		}
	}
}
