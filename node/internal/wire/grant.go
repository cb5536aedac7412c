package wire

import (
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxGrants limits the grants in one message. Each has a Size of more than 128 bytes.
const maxGrants = records.MaxBatchBytes / 128

// grants verifies a list of grants. The signers are limited as for revocation records.
func (g *Gate) grants(list []*gossippb.Grant) ([]records.SignedGrant, error) {
	return parseAll(list, maxGrants, "grants", func(pb *gossippb.Grant) (records.SignedGrant, error) {
		e, err := ParseEnvelope(pb.GetStatement())
		if err != nil {
			return records.SignedGrant{}, fmt.Errorf("grant: %w", err)
		}
		return g.grant(e, pb.GetChain())
	})
}

// grant verifies a signed grant and the encoded admission chain of its signer, which is empty for
// the founder key.
func (g *Gate) grant(e pki.Envelope, encodedChain []byte) (s records.SignedGrant, err error) {
	defer reject(&s, &err, "grant")
	signerChain, err := g.signerChain(encodedChain, e.Key)
	if err != nil {
		return s, err
	}
	return records.OpenGrant(e, signerChain, g.network)
}

func grantMessage(s records.SignedGrant) *gossippb.Grant {
	return &gossippb.Grant{Statement: Envelope(s.Statement), Chain: s.SignerChain.Bytes()}
}

// EncodeGrant encodes a grant for a file: 1 if it marks a dropped signer and otherwise 0, and then
// the same fields as in [EncodeRevocation].
func EncodeGrant(s records.SignedGrant) []byte {
	b := []byte{0}
	if s.Dropped {
		b[0] = 1
	}
	return append(appendEnvelope(b, s.Statement), s.SignerChain.Bytes()...)
}

// ParseGrant verifies a grant from EncodeGrant as strictly as one from a peer.
func (g *Gate) ParseGrant(b []byte) (records.SignedGrant, error) {
	if len(b) == 0 || b[0] > 1 {
		return records.SignedGrant{}, errors.New("read grant: invalid first byte")
	}
	e, chain, err := cutEnvelope(b[1:])
	if err != nil {
		return records.SignedGrant{}, fmt.Errorf("read grant: %w", err)
	}
	s, err := g.grant(e, chain)
	s.Dropped = b[0] == 1
	return s, err
}

// EncodeOwnGrants returns the grants that give a chain its roles, for a caller to present. Each is
// an envelope with its length in two bytes. The signers' chains are omitted, because they are
// prefixes of the caller's chain.
func EncodeOwnGrants(set *records.GrantSet, chain pki.Chain) (b []byte) {
	result, verdicts := set.Explain(chain)
	for _, verdict := range verdicts {
		// A caller without roles presents nothing, and a grant without an effect proves nothing.
		if !result.Roles.IsZero() && verdict.Effect != (records.HeldRoles{}) {
			b = appendEnvelope(b, verdict.Statement)
		}
	}
	return b
}

// CallerGrants verifies and returns the grants from EncodeOwnGrants that are newer than those in set.
func (g *Gate) CallerGrants(b []byte, caller pki.Chain, set *records.GrantSet) (newer []records.SignedGrant, err error) {
	for count := 0; len(b) > 0; count++ {
		var e pki.Envelope
		if e, b, err = cutEnvelope(b); err != nil {
			return nil, err
		}

		unverified, err := pki.ParseGrant(e.Payload)
		unverified.Signer = e.Key
		signerIndex, inChain := caller.Place(e.Key.ID())
		switch {
		case err != nil:
			return nil, err
		case count >= 2*caller.Depth(): // at most two grants for each link
			return nil, errors.New("too many grants for the admission chain")
		case unverified.Version <= set.Held(unverified).Version:
			continue // not newer, so its signature needs no check
		}

		// The signer's chain is a prefix of the caller's. A signer outside that chain gets none, and
		// is accepted only if it is the founder key.
		var signerChain []byte
		if inChain {
			signerChain = caller.Until(signerIndex).Bytes()
		}
		s, err := g.grant(e, signerChain)
		if err != nil {
			return nil, err
		}
		newer = append(newer, s)
	}
	return newer, nil
}
