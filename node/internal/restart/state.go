package restart

import (
	"encoding/json"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// A state is what a node remembers across a restart although it would not save it, because it holds only for moments.
type state struct {
	Reach   *gossip.Reach  `json:"reach"`
	Relays  []signedRecord `json:"relays"`  // the member records of Reach.Relays
	Servers []signedRecord `json:"servers"` // those of Reach.Servers
	Edges   []relay.Edge   `json:"edges"`

	Backends []proxy.KnownBackend `json:"backends,omitempty"`

	CaughtUpAt time.Time `json:"caught_up_at,omitzero"` // see gossip.Saved
}

// A signedRecord is a [pki.Envelope] with the keys of the handover format.
type signedRecord struct {
	Key       pki.Key `json:"Key"`
	Payload   []byte  `json:"Payload"`
	Signature []byte  `json:"Seal"`
}

// KeepPaths records how peers reach the node, and which members it relays for. It does nothing if reach is nil.
func (r *Restarter) KeepPaths(reach *gossip.Reach, edges []relay.Edge) {
	if reach == nil {
		return
	}
	r.state.Reach = reach
	r.state.Edges = edges
	envelope := func(record *view.MemberRecord) signedRecord { return signedRecord(record.Envelope) }
	r.state.Relays = lists.Map(reach.Relays, envelope)
	r.state.Servers = lists.Map(reach.Servers, envelope)
}

// KeepBackends records the health of the TCP backends.
func (r *Restarter) KeepBackends(known []proxy.KnownBackend) { r.state.Backends = known }

// stateItem returns the state for the next program. Unless the node has saved all of its records, that must catch up.
func (r *Restarter) stateItem(saved bool) sockets.HandoverItem {
	if !saved {
		r.state.CaughtUpAt = time.Time{}
	}
	data, _ := json.Marshal(r.state) // cannot fail for this type
	return sockets.HandoverItem{Name: sockets.KindState, Data: data}
}

// Restore adds what the node knew before its restart to its saved state.
func (in Inheritance) Restore(saved *gossip.Saved, gate *wire.Gate) {
	saved.CaughtUpAt = in.state.CaughtUpAt
	if in.state.Reach == nil {
		return
	}
	saved.Reach = new(*in.state.Reach)
	saved.Reach.Relays = verified(gate, in.state.Relays)
	saved.Reach.Servers = verified(gate, in.state.Servers)
}

// verified returns the member records that still verify.
func verified(gate *wire.Gate, envelopes []signedRecord) (records []*view.MemberRecord) {
	for _, signed := range envelopes {
		if record, err := gate.MemberRecord(time.Now(), wire.Envelope(pki.Envelope(signed))); err == nil {
			records = append(records, record)
		}
	}
	return records
}

// Edges returns the members that the node relayed for before its restart.
func (in Inheritance) Edges() []relay.Edge { return in.state.Edges }

// Backends returns the health of the TCP backends before the restart.
func (in Inheritance) Backends() []proxy.KnownBackend { return in.state.Backends }
