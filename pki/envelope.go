package pki

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
)

// SignatureSize is the size of an Ed25519 signature (RFC 8032), in bytes.
const SignatureSize = ed25519.SignatureSize

// MaxPayload is the maximum size of an envelope's payload, in bytes.
const MaxPayload = 6 << 10

// A Domain is a domain separation string that identifies the kind of record being signed. A
// signature created for one domain is not valid in another.
type Domain string

// Signature domains. See docs/internals/protocol.md for the payload format of each.
const (
	DomainGenesis          Domain = "g2g/genesis/v1"
	DomainAdmission        Domain = "g2g/admission/v1"
	DomainCertificate      Domain = "g2g/leaf/v1"
	DomainNomination       Domain = "g2g/nomination/v1"
	DomainMemberRecord     Domain = "g2g/contact/v1"
	DomainSignature        Domain = "g2g/signature/v1"
	DomainRevocation       Domain = "g2g/ruling/v1"
	DomainGrant            Domain = "g2g/grant/v1"
	DomainBroadcast        Domain = "g2g/broadcast/v1"
	DomainQuery            Domain = "g2g/query/v1"
	DomainManifest         Domain = "g2g/manifest/v1"
	DomainPurge            Domain = "g2g/purge/v1"
	DomainRegisterToken    Domain = "g2g/register-token/v1"
	DomainRegisterIdentity Domain = "g2g/register-identity/v1"
)

// ErrSignature indicates that a signature is not valid for the given payload, key, domain and network.
// The sender of the record is responsible, and the failed operation has changed no state.
var ErrSignature = errors.New("invalid signature")

// An Envelope holds a payload, its signature and the signer's public key. The signature covers the
// exact bytes that were sent. Call [Envelope.Verify] before parsing the payload.
type Envelope struct {
	Key       Key
	Payload   []byte
	Signature []byte
}

// signedMessage returns the bytes that a signature covers.
func signedMessage(d Domain, network NetworkID, payload []byte) []byte {
	w := make(writer, 0, len(d)+len(network)+len(payload)+16)
	w.raw([]byte("g2g/seal/v1"))
	w.short([]byte(d))
	w.raw(network[:])
	w.u32(uint32(len(payload))) //nolint:gosec // at most MaxPayload
	w.raw(payload)
	return w
}

// verifySignature returns ErrSignature unless signature is valid for key and exactly this payload. It
// rejects weak keys, for which anyone can sign.
func verifySignature(key Key, d Domain, network NetworkID, payload, signature []byte) error {
	if len(signature) != SignatureSize || key.weak() || !ed25519.Verify(key[:], signedMessage(d, network, payload), signature) {
		return ErrSignature
	}
	return nil
}

// Verify checks that e.Key signed the payload for the given domain and network. It returns
// [ErrSignature] if the signature is invalid, and a different error if the payload exceeds [MaxPayload].
func (e Envelope) Verify(d Domain, network NetworkID) error {
	if len(e.Payload) > MaxPayload {
		return fmt.Errorf("payload is too large: %d bytes (maximum %d)", len(e.Payload), MaxPayload)
	}
	return verifySignature(e.Key, d, network, e.Payload, e.Signature)
}

// AppendBinary appends the envelope's binary encoding to b and returns the extended slice. The
// encoding consists of the key, a 2-byte payload length, the payload and the signature.
func (e Envelope) AppendBinary(b []byte) []byte {
	w := writer(b)
	w.raw(e.Key[:])
	w.u16(uint16(len(e.Payload))) //nolint:gosec // at most MaxPayload
	w.raw(e.Payload)
	w.raw(e.Signature)
	return w
}

// ParseEnvelope parses an envelope encoded by [Envelope.AppendBinary]. It does not verify the
// signature. The result does not share memory with b.
func ParseEnvelope(b []byte) (Envelope, error) {
	r := reader{b: b}
	e := Envelope{Key: r.key()}
	payloadSize := int(r.u16())
	if payloadSize > MaxPayload {
		r.fail(fmt.Errorf("payload is too large: %d bytes (maximum %d)", payloadSize, MaxPayload))
		payloadSize = 0
	}
	e.Payload = bytes.Clone(r.raw(payloadSize))
	e.Signature = bytes.Clone(r.raw(SignatureSize))
	if err := r.done(); err != nil {
		return Envelope{}, fmt.Errorf("parse envelope: %w", err)
	}
	return e, nil
}

// signWith signs a payload with any Ed25519 signer.
func signWith(s crypto.Signer, d Domain, network NetworkID, payload []byte) ([]byte, error) {
	signature, err := s.Sign(nil, signedMessage(d, network, payload), crypto.Hash(0))
	if err != nil {
		return nil, fmt.Errorf("sign %s: %w", d, err)
	}
	return signature, nil
}
