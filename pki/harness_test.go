package pki

import (
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"math/big"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"
)

// testTime is the current time in every test: 2026-09-21 14:13:20 UTC.
var testTime = time.Unix(1_790_000_000, 0).UTC()

// seededRandom returns a deterministic random stream derived from label.
func seededRandom(label string) *rand.ChaCha8 { return rand.NewChaCha8(sha256.Sum256([]byte(label))) }

// namedIdentity derives an identity from name.
func namedIdentity(t testing.TB, name string) *Identity {
	t.Helper()
	i, err := NewIdentity(seededRandom(name))
	noError(t, err)
	return i
}

// noError stops the test if err is not nil.
func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectRejected fails the test unless err has exactly the message want and value is zero.
func expectRejected(t testing.TB, value any, err error, want string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want %q", want)
	}
	if err.Error() != want {
		t.Errorf("got error\n\t%q, want\n\t%q", err, want)
	}
	if v := reflect.ValueOf(value); v.IsValid() && !v.IsZero() {
		t.Errorf("got value %v with the error, want the zero value", value)
	}
}

// testNetwork holds a network's genesis, its founder, and root, the first member that the founder
// admitted.
type testNetwork struct {
	genesis   Genesis
	founder   *Identity
	root      *Identity
	rootChain Chain
}

// newNetwork derives a network from name.
func newNetwork(t testing.TB, name string) testNetwork {
	t.Helper()
	nw := testNetwork{founder: namedIdentity(t, name+" founder"), root: namedIdentity(t, name+" root")}
	var err error
	nw.genesis, err = Found(seededRandom(name+" nonce"), nw.founder, name, testTime)
	noError(t, err)
	nw.rootChain, err = AdmitRoot(nw.founder, nw.genesis, nw.root.Key(), testTime)
	noError(t, err)
	return nw
}

// chainOfDepth returns a chain of the given depth and the identity of its last member. All members are in
// server mode and may nominate.
func (nw testNetwork) chainOfDepth(t testing.TB, depth int) (Chain, *Identity) {
	t.Helper()
	chain, last := nw.rootChain, nw.root
	for chain.Depth() < depth {
		next := namedIdentity(t, "line "+string(rune('a'+chain.Depth())))
		var err error
		chain, err = chain.Admit(last, next.Key(), Nomination{Mode: Server, MayNominate: true}, testTime)
		noError(t, err)
		last = next
	}
	return chain, last
}

// signAdmission signs an admission without validating it.
func signAdmission(t testing.TB, signer *Identity, a Admission) Admission {
	t.Helper()
	var err error
	a.signature, err = signWith(signer.signer, DomainAdmission, a.Network, a.payload())
	noError(t, err)
	return a
}

// encodeChain encodes links without validating them.
func encodeChain(links ...Admission) []byte { return Chain{links: links}.Bytes() }

// failingSigner always returns an error, like an unresponsive hardware token.
type failingSigner struct{ crypto.Signer }

func (failingSigner) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return nil, errors.New("no answer")
}

// withFailingSigner returns a copy of the identity that cannot sign.
func withFailingSigner(i *Identity) *Identity {
	return &Identity{signer: failingSigner{i.signer}, key: i.key}
}

// flipBit returns a copy of b with one bit inverted.
func flipBit(b []byte, bit int) []byte {
	out := append([]byte(nil), b...)
	out[bit/8] ^= 1 << (bit % 8)
	return out
}

// malleateSignature adds the group order L to S, the second half of an Ed25519 signature. A lax verifier still accepts the
// result.
func malleateSignature(signature []byte) []byte {
	order, _ := new(big.Int).SetString("1000000000000000000000000000000014def9dea2f79cd65812631a5cf5d3ed", 16)
	half := append([]byte(nil), signature[32:]...)
	reverse := func(b []byte) {
		for i := range len(b) / 2 {
			b[i], b[len(b)-1-i] = b[len(b)-1-i], b[i]
		}
	}
	// S is little-endian, and big.Int reads and writes big-endian bytes.
	reverse(half)
	sum := order.Add(order, new(big.Int).SetBytes(half)).FillBytes(make([]byte, 32))
	reverse(sum)
	return append(signature[:32:32], sum...)
}

// forgeSignature returns a valid signature for a weak public key without using a private key, or nil if it
// finds none.
func forgeSignature(key Key, message []byte) []byte {
	// Try each point of small order as the first half of the signature (R), with a second half (S) of zero.
	for _, y := range smallOrder {
		for _, signBit := range []byte{0, 0x80} {
			signature := make([]byte, SignatureSize)
			_, _ = hex.Decode(signature, []byte(y))
			signature[31] |= signBit
			if ed25519.Verify(key[:], message, signature) {
				return signature
			}
		}
	}
	return nil
}
