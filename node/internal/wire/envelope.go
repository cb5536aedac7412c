package wire

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Envelope converts a signed statement to protobuf.
func Envelope(e pki.Envelope) *gossippb.Envelope {
	return &gossippb.Envelope{Key: e.Key[:], Payload: e.Payload, Seal: e.Signature}
}

// ParseEnvelope returns a copy of a signed statement. It checks lengths, but not the signature.
func ParseEnvelope(pb *gossippb.Envelope) (pki.Envelope, error) {
	if pb == nil {
		return pki.Envelope{}, errors.New("missing envelope")
	}
	key, err := pki.KeyFrom(pb.GetKey())
	if err != nil {
		return pki.Envelope{}, fmt.Errorf("envelope: %w", err)
	}
	if n := len(pb.GetPayload()); n > pki.MaxPayload {
		return pki.Envelope{}, fmt.Errorf("envelope: payload is too large: %d bytes (maximum %d)", n, pki.MaxPayload)
	}
	if n := len(pb.GetSeal()); n != pki.SignatureSize {
		return pki.Envelope{}, fmt.Errorf("envelope: signature is %d bytes long, expected %d", n, pki.SignatureSize)
	}
	return pki.Envelope{Key: key, Payload: bytes.Clone(pb.GetPayload()), Signature: bytes.Clone(pb.GetSeal())}, nil
}

// sameEnvelope reports whether two envelopes have the same key, payload and signature.
func sameEnvelope(a, b pki.Envelope) bool {
	return a.Key == b.Key && bytes.Equal(a.Payload, b.Payload) && bytes.Equal(a.Signature, b.Signature)
}

// parseMode converts a mode from protobuf, and rejects unknown values.
func parseMode(m gossippb.Mode) (pki.Mode, error) {
	switch m {
	case gossippb.Mode_MODE_SERVER:
		return pki.Server, nil
	case gossippb.Mode_MODE_CLIENT:
		return pki.Client, nil
	}
	return 0, fmt.Errorf("unknown mode %d", int32(m))
}

// mode converts a valid mode to protobuf.
func mode(m pki.Mode) gossippb.Mode {
	if m == pki.Client {
		return gossippb.Mode_MODE_CLIENT
	}
	return gossippb.Mode_MODE_SERVER
}
