package wire

import (
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxGrants limits the grants in one message. Each has a Size of more than 128 bytes.
const maxGrants = records.MaxBatchBytes / 128

// grants verifies a list of grants. The signers are limited as for revocation records.
func (g *Gate) grants(list []*gossippb.Grant) ([]roles.Signed, error) {
	return parseAll(list, maxGrants, "grants", func(pb *gossippb.Grant) (roles.Signed, error) {
		e, err := ParseEnvelope(pb.GetStatement())
		if err != nil {
			return roles.Signed{}, fmt.Errorf("grant: %w", err)
		}
		return g.grant(e, pb.GetChain())
	})
}

func (g *Gate) grant(e pki.Envelope, chain []byte) (s roles.Signed, err error) {
	defer reject(&s, &err, "grant")
	signer, err := g.signerChain(chain, e.Key)
	if err != nil {
		return s, err
	}
	return roles.Open(e, signer, g.network)
}

func grantMessage(s roles.Signed) *gossippb.Grant {
	return &gossippb.Grant{Statement: Envelope(s.Statement), Chain: s.SignerChain.Bytes()}
}

// EncodeGrant encodes a grant for a file: 1 if it marks a dropped signer and otherwise 0, and then
// the same fields as in [EncodeRuling].
func EncodeGrant(s roles.Signed) []byte {
	b := []byte{0}
	if s.Dropped {
		b[0] = 1
	}
	return append(appendEnvelope(b, s.Statement), s.SignerChain.Bytes()...)
}

// ParseGrant verifies a grant from EncodeGrant as strictly as one from a peer.
func (g *Gate) ParseGrant(b []byte) (roles.Signed, error) {
	if len(b) == 0 || b[0] > 1 {
		return roles.Signed{}, errors.New("read grant: invalid first byte")
	}
	e, chain, err := cutEnvelope(b[1:])
	if err != nil {
		return roles.Signed{}, fmt.Errorf("read grant: %w", err)
	}
	s, err := g.grant(e, chain)
	s.Dropped = b[0] == 1
	return s, err
}

// EncodeOwnGrants returns the grants that give a chain its roles, for a caller to present. Each is an
// envelope with its length in two bytes. The signers' chains are prefixes of the caller's.
func EncodeOwnGrants(set *roles.Set, chain pki.Chain) (b []byte) {
	r, verdicts := set.Explain(chain)
	for _, v := range verdicts {
		if !r.Roles.IsZero() && v.Effect != (roles.Result{}) {
			b = appendEnvelope(b, v.Statement)
		}
	}
	return b
}

// CallerGrants verifies and returns the grants from EncodeOwnGrants that are newer than those in set.
func (g *Gate) CallerGrants(b []byte, caller pki.Chain, set *roles.Set) (newer []roles.Signed, err error) {
	for n := 0; len(b) > 0; n++ {
		var e pki.Envelope
		if e, b, err = cutEnvelope(b); err != nil {
			return nil, err
		}
		stated, err := pki.ParseGrant(e.Payload)
		stated.Signer = e.Key
		place, inChain := caller.Place(e.Key.ID())
		switch {
		case err != nil:
			return nil, err
		case n >= 2*caller.Depth():
			return nil, errors.New("too many grants for the admission chain")
		case stated.Version <= set.Held(stated).Version:
			continue
		}
		var chain []byte
		if inChain {
			chain = caller.Until(place).Bytes()
		}
		s, err := g.grant(e, chain)
		if err != nil {
			return nil, err
		}
		newer = append(newer, s)
	}
	return newer, nil
}
