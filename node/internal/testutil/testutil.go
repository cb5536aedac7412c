// Package testutil provides helpers shared by the tests of package node and its subpackages.
//
// It must not import any of those packages, because that would create an import cycle in their
// tests.
package testutil

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// Must returns v, or panics if err is not nil. Use it for setup that is not expected to fail.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// NoError stops the test if err is not nil.
func NoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Identity derives an identity from name. Seeded tests depend on the resulting node IDs, so the
// derivation must not change.
func Identity(name string) *pki.Identity {
	seed := sha256.Sum256([]byte(name))
	return IdentityFromSeed(seed[:])
}

// IdentityFromSeed returns the identity with the given 32-byte Ed25519 seed.
func IdentityFromSeed(seed []byte) *pki.Identity {
	return Must(pki.IdentityFrom(ed25519.NewKeyFromSeed(seed)))
}

// RandomIdentity returns a new identity on every call.
func RandomIdentity() *pki.Identity {
	return Must(pki.NewIdentity(rand.Reader))
}
