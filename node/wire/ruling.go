package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxRulings is how many one message brings at most: the shortest have more than 160 bytes, as Sealed.Size counts them.
const maxRulings = rulings.MaxBatchBytes / 160

// rulings accepts those of the founder key and of members that may nominate: so strangers to a chain cannot fill a table.
func (g *Gate) rulings(list []*gossippb.Ruling) ([]rulings.Sealed, error) {
	if len(list) > maxRulings {
		return nil, fmt.Errorf("too many revocation records: %d (maximum %d)", len(list), maxRulings)
	}
	var out []rulings.Sealed
	for _, pb := range list {
		s, err := g.ruling(pb)
		if err != nil {
			return nil, fmt.Errorf("revocation record: %w", err)
		}
		out = append(out, s)
	}
	return out, nil
}

func (g *Gate) ruling(pb *gossippb.Ruling) (s rulings.Sealed, err error) {
	if s.Statement, err = ParseEnvelope(pb.GetStatement()); err != nil {
		return s, err
	}
	if s.Statement.Key == g.genesis.Founder {
		if len(pb.GetChain()) > 0 {
			return s, errors.New("a record signed by the founder key must not include an admission chain")
		}
	} else if s.Chain, err = g.sealer(pb.GetChain(), s.Statement.Key); err != nil {
		return s, err
	}
	s.Ruling, err = pki.OpenRuling(s.Statement, g.network)
	return s, err
}

func (g *Gate) sealer(b []byte, key pki.Key) (pki.Chain, error) {
	chain, err := g.chain(b)
	switch {
	case err != nil:
		return chain, err
	case chain.Subject() != key:
		return chain, fmt.Errorf("the admission chain belongs to %s, not to the signer", chain.Subject().ID().Short())
	case !chain.MayNominate():
		return chain, fmt.Errorf("signer %s is not allowed to admit or evict nodes", key.ID().Short())
	}
	return chain, nil
}

func rulingList(list []rulings.Sealed) []*gossippb.Ruling {
	var out []*gossippb.Ruling
	for _, s := range list {
		out = append(out, &gossippb.Ruling{Statement: Envelope(s.Statement), Chain: s.Chain.Bytes()})
	}
	return out
}

func hashBytes(hashes []uint64) []byte {
	b := make([]byte, 0, 8*len(hashes))
	for _, h := range hashes {
		b = binary.BigEndian.AppendUint64(b, h)
	}
	return b
}

func rulingsRequest(pb *gossippb.RulingsRequest) (m gossip.RulingsRequest, err error) {
	m.Held, err = hashes(pb.GetHeld(), rulings.Max)
	return m, err
}

func hashes(b []byte, most int) (held []uint64, err error) {
	if len(b)%8 != 0 || len(b) > 8*most {
		return nil, fmt.Errorf("hash list is %d bytes long, expected a multiple of 8 up to %d", len(b), 8*most)
	}
	for ; len(b) > 0; b = b[8:] {
		held = append(held, binary.BigEndian.Uint64(b))
	}
	return held, nil
}

// ParseRuling reads what EncodeRuling gives, of a file, as from a peer.
func (g *Gate) ParseRuling(b []byte) (rulings.Sealed, error) {
	if len(b) < 2 || int(binary.BigEndian.Uint16(b)) > len(b)-2 {
		return rulings.Sealed{}, errors.New("read revocation record: truncated record")
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	e, err := pki.ParseEnvelope(b[2:end])
	if err != nil {
		return rulings.Sealed{}, fmt.Errorf("read revocation record: %w", err)
	}
	s, err := g.ruling(&gossippb.Ruling{Statement: Envelope(e), Chain: b[end:]})
	if err != nil {
		return rulings.Sealed{}, fmt.Errorf("read revocation record: %w", err)
	}
	return s, nil
}

// EncodeRuling is a ruling for a file: the length of its envelope in two bytes, that, and the chain of its sealer.
func EncodeRuling(s rulings.Sealed) []byte {
	e := s.Statement.AppendBinary(nil)
	b := binary.BigEndian.AppendUint16(nil, uint16(len(e))) //nolint:gosec // an envelope has less than 7,000 bytes
	return append(append(b, e...), s.Chain.Bytes()...)
}
