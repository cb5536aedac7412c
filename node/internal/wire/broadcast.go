package wire

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxBroadcasts limits the broadcasts in one message. Each has more than 200 bytes.
const maxBroadcasts = records.MaxBatchBytes / 200

// broadcasts verifies a list of broadcasts, which must be signed by members.
func (g *Gate) broadcasts(list []*gossippb.Broadcast) ([]records.SignedBroadcast, error) {
	return parseAll(list, maxBroadcasts, "broadcasts", g.broadcast)
}

// broadcast verifies the signature of a broadcast, and that the attached chain admits its sender.
func (g *Gate) broadcast(pb *gossippb.Broadcast) (s records.SignedBroadcast, err error) {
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
	s.Broadcast, err = g.openBroadcast(s.Statement)
	return s, err
}

// openBroadcast is [pki.OpenBroadcast] with a cache, because a node receives each broadcast from several peers.
func (g *Gate) openBroadcast(e pki.Envelope) (pki.Broadcast, error) {
	// Only the payload varies in length, so different envelopes cannot yield the same bytes.
	hash := sha256.Sum256(slices.Concat(e.Key[:], e.Signature, e.Payload))
	if b, ok := g.opened.Get(hash); ok {
		return b, nil
	}
	b, err := pki.OpenBroadcast(e, g.network)
	if err == nil {
		g.opened.Put(hash, b)
	}
	return b, err
}

func broadcastMessage(s records.SignedBroadcast) *gossippb.Broadcast {
	return &gossippb.Broadcast{Statement: Envelope(s.Statement), Chain: s.Chain.Bytes()}
}

// EncodeBroadcast encodes a broadcast for a file, as a Broadcast message.
func EncodeBroadcast(s records.SignedBroadcast) []byte {
	b, _ := proto.Marshal(broadcastMessage(s)) // it has no field that can be invalid
	return b
}

// ParseBroadcast decodes and verifies the result of [EncodeBroadcast].
func (g *Gate) ParseBroadcast(b []byte) (records.SignedBroadcast, error) {
	var pb gossippb.Broadcast
	if err := proto.Unmarshal(b, &pb); err != nil {
		return records.SignedBroadcast{}, fmt.Errorf("broadcast: %w", err)
	}
	return g.broadcast(&pb)
}
