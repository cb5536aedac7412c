package wire

import (
	"fmt"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxBroadcasts is how many one message brings at most: the shortest have more than 200 bytes.
const maxBroadcasts = broadcasts.MaxBatchBytes / 200

// broadcasts accepts those of members.
func (g *Gate) broadcasts(list []*gossippb.Broadcast) ([]broadcasts.Sealed, error) {
	if len(list) > maxBroadcasts {
		return nil, fmt.Errorf("too many broadcasts: %d (maximum %d)", len(list), maxBroadcasts)
	}
	var out []broadcasts.Sealed
	for _, pb := range list {
		s, err := g.broadcast(pb)
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, nil
}

func (g *Gate) broadcast(pb *gossippb.Broadcast) (s broadcasts.Sealed, err error) {
	if s.Statement, err = ParseEnvelope(pb.GetStatement()); err != nil {
		return s, fmt.Errorf("broadcast: %w", err)
	}
	if s.Chain, err = g.chain(pb.GetChain()); err != nil {
		return s, fmt.Errorf("broadcast: %w", err)
	}
	if s.Chain.Subject() != s.Statement.Key {
		return s, fmt.Errorf("broadcast: the admission chain belongs to %s, not to the sender",
			s.Chain.Subject().ID().Short())
	}
	s.Broadcast, err = pki.OpenBroadcast(s.Statement, g.network)
	return s, err
}

func broadcastList(list []broadcasts.Sealed) []*gossippb.Broadcast {
	var out []*gossippb.Broadcast
	for _, s := range list {
		out = append(out, &gossippb.Broadcast{Statement: Envelope(s.Statement), Chain: s.Chain.Bytes()})
	}
	return out
}

func (g *Gate) broadcastsRequest(pb *gossippb.BroadcastsRequest) (m gossip.BroadcastsRequest, err error) {
	if m.Held, err = hashes(pb.GetHeld(), broadcasts.Max); err != nil {
		return m, err
	}
	m.Told, err = g.broadcasts(pb.GetTold())
	return m, err
}
