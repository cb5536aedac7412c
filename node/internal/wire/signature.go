package wire

import (
	"fmt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// SignSummary signs this node's data signature. It rejects what a gate would reject.
func SignSummary(identity *pki.Identity, network pki.NetworkID, s signature.Statement) (*view.Summary, error) {
	payload := s.AppendBinary(nil)
	// Parse the payload as a receiver would, to reject it before it is signed.
	parse := signature.Parse
	if s.IsShort() {
		parse = signature.ParseShort
	}
	if _, err := parse(payload); err != nil {
		return nil, fmt.Errorf("sign data signature: %w", err)
	}
	signed, err := identity.Sign(pki.DomainSignature, network, payload)
	if err != nil {
		return nil, fmt.Errorf("sign data signature: %w", err)
	}
	return view.NewSummary(s, signed), nil
}

// summary verifies an optional data signature, and decodes it with parse, which decides between the
// short and the full form. It returns nil if pb is nil.
func (g *Gate) summary(pb *gossippb.Envelope, parse func([]byte) (signature.Statement, error)) (*view.Summary, error) {
	if pb == nil {
		return nil, nil
	}
	e, err := ParseEnvelope(pb)
	if err != nil {
		return nil, fmt.Errorf("read data signature: %w", err)
	}
	if err := e.Verify(pki.DomainSignature, g.network); err != nil {
		return nil, fmt.Errorf("read data signature of %s: %w", e.Key.ID().Short(), err)
	}
	s, err := parse(e.Payload)
	if err != nil {
		return nil, fmt.Errorf("read data signature of %s: %w", e.Key.ID().Short(), err)
	}
	return view.NewSummary(s, e), nil
}

func (g *Gate) signatureResponse(pb *gossippb.SignatureResponse) (m gossip.SignatureResponse, err error) {
	m.Full, err = g.summary(pb.GetSignature(), signature.Parse)
	return m, err
}

// summaryEnvelope converts an optional data signature to protobuf.
func summaryEnvelope(s *view.Summary) *gossippb.Envelope {
	if s == nil {
		return nil
	}
	return Envelope(s.Envelope)
}
