package pki

import (
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
)

const pemType = "PRIVATE KEY"

// An Identity is a long-lived signing key: either a node's identity key or a network's founder key.
// Printing or logging an Identity shows its ID, never the private key.
type Identity struct {
	signer crypto.Signer
	key    Key
}

// NewIdentity generates an Ed25519 identity. Except in tests, random must be [crypto/rand.Reader].
func NewIdentity(random io.Reader) (*Identity, error) {
	_, private, err := ed25519.GenerateKey(random)
	if err != nil {
		return nil, fmt.Errorf("generate identity key: %w", err)
	}
	return IdentityFrom(private)
}

// IdentityFrom returns an Identity backed by signer, which may keep its private key externally, for
// example in a TPM. It returns an error if the key is not an Ed25519 key.
func IdentityFrom(signer crypto.Signer) (*Identity, error) {
	public, ok := signer.Public().(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("identity: unsupported key type %T, expected Ed25519", signer.Public())
	}
	key, err := KeyFrom(public)
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	if private, ok := signer.(ed25519.PrivateKey); ok {
		signer = newKeySigner(private)
	}
	return &Identity{signer: signer, key: key}, nil
}

// ParseIdentity parses a PEM-encoded PKCS #8 private key, as returned by [Identity.MarshalPEM].
// Errors never include the input.
func ParseIdentity(data []byte) (*Identity, error) {
	block, _ := pem.Decode(data)
	if block == nil || block.Type != pemType {
		return nil, errors.New("parse identity: no PEM block of type " + pemType)
	}
	private, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errors.New("parse identity: not a PKCS #8 key")
	}
	signer, ok := private.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("parse identity: unsupported key type %T, expected Ed25519", private)
	}
	return IdentityFrom(signer)
}

// MarshalPEM returns the private key in PEM-encoded PKCS #8 format. It returns an error if the key
// is held by an external signer.
func (i *Identity) MarshalPEM() ([]byte, error) {
	signer, ok := i.signer.(keySigner)
	if !ok {
		return nil, errors.New("marshal identity: cannot export a key held by an external signer")
	}
	der, err := x509.MarshalPKCS8PrivateKey(signer.key())
	if err != nil {
		return nil, fmt.Errorf("marshal identity: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der}), nil
}

// ID returns the node ID derived from the public key.
func (i *Identity) ID() ID { return i.key.ID() }

// Key returns the public key.
func (i *Identity) Key() Key { return i.key }

// Sign signs payload for the given domain and network and returns it in an envelope. It returns an
// error if payload is longer than [MaxPayload].
func (i *Identity) Sign(d Domain, network NetworkID, payload []byte) (Envelope, error) {
	if len(payload) > MaxPayload {
		return Envelope{}, fmt.Errorf("sign %s: payload is too large: %d bytes (maximum %d)", d, len(payload), MaxPayload)
	}
	signature, err := signWith(i.signer, d, network, payload)
	if err != nil {
		return Envelope{}, err
	}
	return Envelope{Key: i.key, Payload: payload, Signature: signature}, nil
}

// String returns the text form of the identity's ID.
func (i *Identity) String() string { return i.ID().String() }

// GoString implements [fmt.GoStringer]. It returns the ID, never the private key.
func (i *Identity) GoString() string { return i.String() }

// Format implements [fmt.Formatter]. It writes the ID for every verb, including %#v and %x, so
// formatting cannot leak the private key.
func (i *Identity) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, i.String()) }

// LogValue implements [slog.LogValuer]. It returns the ID, never the private key.
func (i *Identity) LogValue() slog.Value { return slog.StringValue(i.String()) }
