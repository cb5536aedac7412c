package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file keeps a node from depending for its access records on active peers that cannot or will
// not pass them on.

// crossCheckEvery is how often a node pulls from a server that is not one of its active peers.
const crossCheckEvery = 30 * time.Second

// lists reports whether a peer is in the view.
func (sr *signedRecords) lists(id pki.ID) bool { return sr.view.Get(id) != nil }

// otherServer returns a random reachable server that is not active, or nil.
func (sr *signedRecords) otherServer() *view.Entry {
	others := lists.Filter(sr.view.Entries(), func(e *view.Entry) bool {
		return e.Server() && e.State == view.Alive && !e.Unreachable && !e.Active
	})
	if len(others) == 0 {
		return nil
	}
	return others[sr.cfg.Random.IntN(len(others))]
}

// crossCheck pulls access records from a random server other than the active peers. A client needs
// that because all of its few servers may have been removed.
func (sr *signedRecords) crossCheck(now time.Time) {
	if sr.mode() != pki.Client || len(sr.host.ActivePeers()) == 0 || now.Before(sr.nextCrossCheck) {
		return
	}
	sr.nextCrossCheck = now.Add(max(crossCheckEvery, quietRounds*sr.host.MemberRecord().QuietPace()))

	source := sr.otherServer() // one for all kinds, to save connections
	if source == nil {
		return
	}
	for _, kind := range slices.Backward(accessKinds) {
		inUse := kind == Revocations || sr.tables[kind].hash() != 0
		if inUse {
			sr.pull(now, kind, source.ID, Records{})
		}
	}
}
