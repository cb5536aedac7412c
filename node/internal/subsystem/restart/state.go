package restart

import (
	"encoding/json"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/conn/relay"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// A state is what a node remembers across a restart although it would not save it, because it holds only for moments.
type state struct {
	Reach  *gossip.Reach  `json:"reach"`
	Relays []pki.Envelope `json:"relays"` // the member records of Reach.Relays
	Edges  []relay.Edge   `json:"edges"`
}

// KeepPaths records how peers reach the node, and which members it relays for. It does nothing if reach is nil.
func (r *Restarter) KeepPaths(reach *gossip.Reach, edges []relay.Edge) {
	if reach == nil {
		return
	}
	s := state{Reach: reach, Edges: edges}
	for _, record := range reach.Relays {
		s.Relays = append(s.Relays, record.Sealed)
	}
	data, _ := json.Marshal(s) // cannot fail for this type
	r.Sockets.KeepData(handover.Paths, data)
}

// Reach returns how peers reached the node before its restart, or nil. It omits the relays whose records no longer verify.
func (in Inheritance) Reach(gate *wire.Gate) *gossip.Reach {
	if in.state.Reach == nil {
		return nil
	}
	reach := *in.state.Reach
	for _, sealed := range in.state.Relays {
		if record, err := gate.Contact(time.Now(), wire.Envelope(sealed)); err == nil {
			reach.Relays = append(reach.Relays, record)
		}
	}
	return &reach
}

// Edges returns the members that the node relayed for before its restart.
func (in Inheritance) Edges() []relay.Edge { return in.state.Edges }
