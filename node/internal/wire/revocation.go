package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxRevocations limits the revocation records in one message. Each has a Size of more than 160 bytes.
const maxRevocations = records.MaxBatchBytes / 160

// revocations verifies a list of revocation records. Each must be signed by the founder key or by a
// member that may nominate, so that others cannot fill the table.
func (g *Gate) revocations(list []*gossippb.Ruling) ([]records.SignedRevocation, error) {
	return parseAll(list, maxRevocations, "revocation records", func(pb *gossippb.Ruling) (s records.SignedRevocation, err error) {
		defer reject(&s, &err, "revocation record")
		return g.revocation(pb)
	})
}

// revocation verifies one revocation record and the admission chain of its signer.
func (g *Gate) revocation(pb *gossippb.Ruling) (s records.SignedRevocation, err error) {
	if s.Statement, err = ParseEnvelope(pb.GetStatement()); err != nil {
		return s, err
	}
	if s.Chain, err = g.signerChain(pb.GetChain(), s.Statement.Key); err != nil {
		return s, err
	}
	s.Revocation, err = pki.OpenRevocation(s.Statement, g.network)
	return s, err
}

// signerChain verifies the encoded chain that comes with a record signed by key. The chain must
// admit key as a member that may nominate. The founder key has no chain, so its result is zero.
func (g *Gate) signerChain(b []byte, key pki.Key) (pki.Chain, error) {
	if key == g.genesis.Founder {
		if len(b) > 0 {
			return pki.Chain{}, errors.New("a record signed by the founder key must not include an admission chain")
		}
		return pki.Chain{}, nil
	}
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

func revocationMessage(s records.SignedRevocation) *gossippb.Ruling {
	return &gossippb.Ruling{Statement: Envelope(s.Statement), Chain: s.Chain.Bytes()}
}

// ParseRevocation verifies a record from EncodeRevocation as strictly as one from a peer.
func (g *Gate) ParseRevocation(b []byte) (s records.SignedRevocation, err error) {
	defer reject(&s, &err, "read revocation record")
	e, chain, err := cutEnvelope(b)
	if err != nil {
		return s, err
	}
	return g.revocation(&gossippb.Ruling{Statement: Envelope(e), Chain: chain})
}

// EncodeRevocation encodes a revocation record for a file: the envelope's length in two bytes, the
// envelope, and the signer's chain.
func EncodeRevocation(s records.SignedRevocation) []byte {
	return append(appendEnvelope(nil, s.Statement), s.Chain.Bytes()...)
}

// appendEnvelope appends the envelope's length in two bytes, and then the envelope, to b.
func appendEnvelope(b []byte, e pki.Envelope) []byte {
	encoded := e.AppendBinary(nil)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(encoded))), encoded...) //nolint:gosec // less than 7,000 bytes
}

// cutEnvelope parses what appendEnvelope has appended, and returns the rest of b.
func cutEnvelope(b []byte) (e pki.Envelope, rest []byte, err error) {
	if len(b) < 2 || int(binary.BigEndian.Uint16(b)) > len(b)-2 {
		return e, nil, errors.New("truncated record")
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	e, err = pki.ParseEnvelope(b[2:end])
	return e, b[end:], err
}
