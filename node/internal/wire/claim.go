package wire

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Bind returns what both of a joiner's signatures cover: the connection, the parties, the token
// with its nominator, and the member record as sent.
func Bind(network pki.NetworkID, acceptor pki.ID, exporter [pki.ExporterSize]byte, nonce [pki.NonceSize]byte, token pki.TokenID, record *view.MemberRecord) pki.Binding {
	return pki.Binding{
		Exporter:   exporter,
		Nonce:      nonce,
		Network:    network,
		Acceptor:   acceptor,
		Joiner:     record.ID,
		Token:      token,
		Mode:       record.Mode,
		RecordHash: sha256.Sum256(record.Envelope.Payload),
	}
}

// Claim validates, at the nominator, a claim that an acceptor forwarded. It checks only the length
// of the two signatures. pki.Claim.Verify checks them, because its result decides what the joiner
// may learn.
func (g *Gate) Claim(now time.Time, pb *gossippb.ClaimRequest, acceptor pki.ID, nominator pki.Pin) (c pki.Claim, _ *view.MemberRecord, err error) {
	defer reject(&c, &err, "read claim")
	if n := len(pb.GetExporter()); n != pki.ExporterSize {
		return c, nil, fmt.Errorf("TLS exporter value is %d bytes long, expected %d", n, pki.ExporterSize)
	}
	if n := len(pb.GetNonce()); n != pki.NonceSize {
		return c, nil, fmt.Errorf("nonce is %d bytes long, expected %d", n, pki.NonceSize)
	}
	return g.claim(now, pb, acceptor, nominator, [pki.ExporterSize]byte(pb.GetExporter()), [pki.NonceSize]byte(pb.GetNonce()))
}

// claimer is what the two messages that carry a claim have in common.
type claimer interface {
	GetTokenKey() []byte
	GetMode() gossippb.Mode
	GetContact() *gossippb.Envelope
	GetTokenSeal() []byte
	GetIdentitySeal() []byte
}

// claim validates the fields that both claim messages share, and returns the claim and the joiner's
// member record. It rebuilds the binding from its arguments, and checks only the length of the
// claim's two signatures.
func (g *Gate) claim(now time.Time, pb claimer, acceptor pki.ID, nominator pki.Pin, exporter [pki.ExporterSize]byte, nonce [pki.NonceSize]byte) (pki.Claim, *view.MemberRecord, error) {
	tokenKey, err := pki.KeyFrom(pb.GetTokenKey())
	if err != nil {
		return pki.Claim{}, nil, fmt.Errorf("token: %w", err)
	}

	tokenSigSize := len(pb.GetTokenSeal())
	identitySigSize := len(pb.GetIdentitySeal())
	if tokenSigSize != pki.SignatureSize || identitySigSize != pki.SignatureSize {
		return pki.Claim{}, nil, fmt.Errorf("signatures are %d and %d bytes long, expected %d each",
			tokenSigSize, identitySigSize, pki.SignatureSize)
	}

	requestedMode, err := parseMode(pb.GetMode())
	if err != nil {
		return pki.Claim{}, nil, err
	}
	record, err := g.JoinerMemberRecord(now, pb.GetContact())
	if err != nil {
		return pki.Claim{}, nil, err
	}
	if record.Mode != requestedMode {
		return pki.Claim{}, nil, fmt.Errorf("the node requested %s mode, but its member record specifies %s mode",
			requestedMode, record.Mode)
	}

	return pki.Claim{
		Binding:           Bind(g.network, acceptor, exporter, nonce, tokenKey.TokenID(nominator), record),
		Nominator:         nominator,
		TokenKey:          tokenKey,
		JoinerKey:         record.Key,
		TokenSignature:    bytes.Clone(pb.GetTokenSeal()),
		IdentitySignature: bytes.Clone(pb.GetIdentitySeal()),
	}, record, nil
}

// EncodeClaim returns the request that forwards a claim to the nominator.
func EncodeClaim(c pki.Claim, record *view.MemberRecord) *gossippb.ClaimRequest {
	return &gossippb.ClaimRequest{
		TokenKey: c.TokenKey[:], Mode: mode(c.Binding.Mode), Contact: Envelope(record.Envelope),
		TokenSeal: c.TokenSignature, IdentitySeal: c.IdentitySignature,
		Exporter: c.Binding.Exporter[:], Nonce: c.Binding.Nonce[:],
	}
}

// Decision validates, at the acceptor, the nominator's response to a claim. Exactly one result is
// not zero. A refusal's reason comes from the nominator, and is checked only to be short and
// printable.
func (g *Gate) Decision(pb *gossippb.ClaimResponse, claim pki.Claim, nominator pki.ID) (chain pki.Chain, refusal *pki.Refusal, err error) {
	defer reject(&refusal, &err, "read nominator's response")
	if len(pb.GetChain()) == 0 {
		reason, err := checkText("refusal", pb.GetRefusal())
		return chain, &pki.Refusal{Reason: reason, Proven: pb.GetProven()}, err
	}
	chain, err = g.admission(pb.GetChain(), claim.JoinerKey, claim.Binding.Mode, nominator.Pin())
	return chain, nil, err
}

// admission verifies the chain of a newly admitted node. The chain must admit joiner in the
// requested mode, and the token's nominator must have issued the admission.
func (g *Gate) admission(b []byte, joiner pki.Key, mode pki.Mode, nominator pki.Pin) (pki.Chain, error) {
	chain, err := g.chain(b)
	switch {
	case err != nil:
		return pki.Chain{}, err
	case chain.Subject() != joiner:
		return pki.Chain{}, fmt.Errorf("the admission chain belongs to another node (%s)", chain.Subject().ID().Short())
	case chain.Mode() != mode:
		return pki.Chain{}, fmt.Errorf("the admission chain grants %s mode, but %s mode was requested", chain.Mode(), mode)
	case chain.Nominator().Pin() != nominator:
		return pki.Chain{}, fmt.Errorf("the admission was signed by %s, which did not issue the token",
			chain.Nominator().Short())
	}
	return chain, nil
}
