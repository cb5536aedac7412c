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

	CaughtUpAt time.Time `json:"caught_up_at,omitzero"` // see gossip.Saved
}

// KeepPaths records how peers reach the node, and which members it relays for. It does nothing if reach is nil.
func (r *Restarter) KeepPaths(reach *gossip.Reach, edges []relay.Edge) {
	if reach == nil {
		return
	}
	r.state.Reach = reach
	r.state.Edges = edges
	for _, record := range reach.Relays {
		r.state.Relays = append(r.state.Relays, record.Sealed)
	}
}

// stateItem returns the state for the next program. Unless the node has saved all of its records, that must catch up.
func (r *Restarter) stateItem(saved bool) handover.Item {
	if !saved {
		r.state.CaughtUpAt = time.Time{}
	}
	data, _ := json.Marshal(r.state) // cannot fail for this type
	return handover.Item{Name: handover.State, Data: data}
}

// Restore adds what the node knew before its restart to its saved state. It omits the relays whose records no longer verify.
func (in Inheritance) Restore(saved *gossip.Saved, gate *wire.Gate) {
	saved.CaughtUpAt = in.state.CaughtUpAt
	if in.state.Reach == nil {
		return
	}
	saved.Reach = new(*in.state.Reach)
	for _, sealed := range in.state.Relays {
		if record, err := gate.Contact(time.Now(), wire.Envelope(sealed)); err == nil {
			saved.Reach.Relays = append(saved.Reach.Relays, record)
		}
	}
}

// Edges returns the members that the node relayed for before its restart.
func (in Inheritance) Edges() []relay.Edge { return in.state.Edges }
