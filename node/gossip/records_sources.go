package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// This file keeps a node from depending for its access records on active peers that cannot or will
// not pass them on.

// crossCheckEvery is how often a node pulls from a server that is not one of its active peers.
const crossCheckEvery = 30 * time.Second

// carries reports whether a peer in the view has a version with a kind of record.
func (sr *signedRecords) carries(id pki.ID, kind RecordKind) bool {
	return sr.supports(id, sr.tables[kind].feature)
}

// supports reports whether a peer in the view advertises a feature.
func (sr *signedRecords) supports(id pki.ID, feature uint32) bool {
	e := sr.view.Get(id)
	return e != nil && e.Features&feature != 0
}

// otherCarrier returns a random reachable server that carries a kind of record and is not active, or nil.
func (sr *signedRecords) otherCarrier(kind RecordKind) *view.Entry {
	others := lists.Filter(sr.view.Entries(), func(e *view.Entry) bool {
		return e.Server() && e.State == view.Alive && !e.Unreachable && e.Features&sr.tables[kind].feature != 0 && !e.Active
	})
	if len(others) == 0 {
		return nil
	}
	return others[sr.cfg.Random.IntN(len(others))]
}

// crossCheck pulls access records from a random server other than the active peers. A client needs
// that because all of its few servers may have been removed, and a server because older versions among
// its active peers can separate it from the rest of the network.
func (sr *signedRecords) crossCheck(now time.Time) {
	if len(sr.host.ActivePeers()) == 0 || now.Before(sr.nextCrossCheck) {
		return
	}
	sr.nextCrossCheck = now.Add(max(crossCheckEvery, quietRounds*sr.host.Contact().QuietPace()))
	var source *view.Entry // for as many kinds as possible, to save connections
	for _, kind := range slices.Backward(accessKinds) {
		olderPeer := slices.ContainsFunc(sr.host.ActivePeers(), func(id pki.ID) bool { return !sr.carries(id, kind) })
		inUse := kind == Rulings || sr.tables[kind].hash() != 0
		clientDependsOnIt := sr.mode() == pki.Client && inUse
		if !olderPeer && !clientDependsOnIt {
			continue
		}
		if source == nil {
			source = sr.otherCarrier(kind)
		}
		if source != nil && sr.carries(source.ID, kind) {
			sr.pull(now, kind, source.ID, Records{})
		}
	}
}
