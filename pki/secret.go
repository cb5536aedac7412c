package pki

import (
	"crypto"
	"crypto/ed25519"
	"io"
)

// A secret keeps bytes out of formatted output. It is held by pointer and contains another pointer,
// so fmt prints only an address with any verb and at any depth, even in fields where it calls no
// methods. JSON does not reveal the bytes either.
type secret struct{ bytes *[]byte }

func newSecret(b []byte) *secret { return &secret{bytes: &b} }

// reveal returns the bytes, or nil for a nil secret.
func (s *secret) reveal() []byte {
	if s == nil {
		return nil
	}
	return *s.bytes
}

// A keySigner is an Ed25519 private key in memory.
type keySigner struct{ private *secret }

func newKeySigner(private ed25519.PrivateKey) keySigner { return keySigner{newSecret(private)} }

func (k keySigner) key() ed25519.PrivateKey { return k.private.reveal() }

// Public implements [crypto.Signer].
func (k keySigner) Public() crypto.PublicKey { return k.key().Public() }

// Sign implements [crypto.Signer].
func (k keySigner) Sign(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	return k.key().Sign(random, message, opts)
}
