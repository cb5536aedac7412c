package replication

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

// DimensionSpacing is the minimum time between two warnings about peers of another dimension.
const DimensionSpacing = 10 * time.Minute

// dimensionWatch is the event loop's record of peers whose data has another dimension.
type dimensionWatch struct {
	seen   bool      // the previous check found such a peer
	warned bool      // the latest event was a warning
	next   time.Time // earliest time of the next warning
}

// checkDimensions emits a warning if peers hold data of another dimension, and another event once
// none does. It warns only after two consecutive checks, because dimensions differ briefly while a
// replacement of the data spreads.
func (r *Replicator) checkDimensions(now time.Time, machine *gossip.Machine) {
	watch := &r.dimensions
	own, peers := machine.OtherDimensions()
	switch {
	case len(peers) == 0 && watch.warned:
		watch.warned = false
		r.Events.Emit(gossip.Event{Kind: gossip.KindDimension, Severity: gossip.Info,
			Detail: "no alive peer has data of another dimension"})
	case len(peers) > 0 && watch.seen && !watch.warned && !now.Before(watch.next):
		watch.warned, watch.next = true, now.Add(DimensionSpacing)
		peer := peers[0]
		detail := fmt.Sprintf("the peer's data has dimension %d but this node's has %d, so the two are incompatible",
			peer.Summary.Dimension, own)
		if len(peers) > 1 {
			detail += fmt.Sprintf(" (%d peers differ; g2g doctor lists them)", len(peers))
		}
		r.Events.Emit(gossip.Event{Kind: gossip.KindDimension, Severity: gossip.Warning, Peer: peer.ID, Name: peer.Name,
			Detail: detail})
	}
	watch.seen = len(peers) > 0
}
