package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/pem"
	"io"
	"strings"
	"testing"
)

// An identity keeps its key and its encoding in a round trip through PEM.
func TestIdentityPEMRoundTrip(t *testing.T) {
	i := namedIdentity(t, "a")
	data, err := i.MarshalPEM()
	noError(t, err)
	got, err := ParseIdentity(data)
	noError(t, err)
	if got.Key() != i.Key() || got.ID() != i.Key().ID() {
		t.Errorf("parsed as %s, want %s", got, i)
	}
	again, err := got.MarshalPEM()
	if err != nil || !bytes.Equal(again, data) {
		t.Errorf("MarshalPEM after parsing = %q, %v; want the original PEM", again, err)
	}
}

// ParseIdentity accepts only an Ed25519 key in a PKCS #8 PEM block, and its errors do not quote the input.
func TestParseIdentityRefuses(t *testing.T) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), seededRandom("ecdsa"))
	noError(t, err)
	ecdsaDER, err := x509.MarshalPKCS8PrivateKey(private)
	noError(t, err)
	block := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	for _, c := range []struct {
		data []byte
		want string
	}{
		{nil, "parse identity: no PEM block of type PRIVATE KEY"},
		{[]byte("secret"), "parse identity: no PEM block of type PRIVATE KEY"},
		{block("EC PRIVATE KEY", ecdsaDER), "parse identity: no PEM block of type PRIVATE KEY"},
		{block("PRIVATE KEY", []byte("secret")), "parse identity: not a PKCS #8 key"},
		{block("PRIVATE KEY", ecdsaDER), "parse identity: unsupported key type *ecdsa.PrivateKey, expected Ed25519"},
	} {
		got, err := ParseIdentity(c.data)
		expectRejected(t, got, err, c.want)
	}
}

// stubSigner is a crypto.Signer that returns an arbitrary public key and cannot sign.
type stubSigner struct{ key crypto.PublicKey }

func (p stubSigner) Public() crypto.PublicKey { return p.key }

func (stubSigner) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) { return nil, nil }

// IdentityFrom rejects a signer whose public key is not a well-formed Ed25519 key. NewIdentity fails if the source of
// randomness runs out.
func TestIdentityFromRefuses(t *testing.T) {
	for _, c := range []struct {
		key  crypto.PublicKey
		want string
	}{
		{nil, "identity: unsupported key type <nil>, expected Ed25519"},
		{&ecdsa.PublicKey{}, "identity: unsupported key type *ecdsa.PublicKey, expected Ed25519"},
		{ed25519.PublicKey(make([]byte, 31)), "identity: public key is 31 bytes long, expected 32"},
		{ed25519.PublicKey(nil), "identity: public key is 0 bytes long, expected 32"},
	} {
		got, err := IdentityFrom(stubSigner{c.key})
		expectRejected(t, got, err, c.want)
	}
	got, err := NewIdentity(strings.NewReader("short"))
	expectRejected(t, got, err, "generate identity key: unexpected EOF")
}

// An identity backed by an external signer, such as a hardware key, can sign but cannot be exported. If the signer fails, no
// operation returns a partial result.
func TestIdentityWithExternalSigner(t *testing.T) {
	identity := namedIdentity(t, "a")
	// The wrapper hides the signer's type, so the identity cannot reach the private key.
	external, err := IdentityFrom(struct{ crypto.Signer }{identity.signer})
	noError(t, err)
	e, err := external.Sign(DomainMemberRecord, NetworkID{}, []byte("x"))
	noError(t, err)
	noError(t, e.Verify(DomainMemberRecord, NetworkID{}))
	data, err := external.MarshalPEM()
	expectRejected(t, data, err, "marshal identity: cannot export a key held by an external signer")

	// Each operation that signs reports the signer's error, "no answer".
	nw := newNetwork(t, "hardware")
	envelope, err := withFailingSigner(identity).Sign(DomainMemberRecord, NetworkID{}, nil)
	expectRejected(t, envelope, err, "sign g2g/contact/v1: no answer")
	genesis, err := Found(seededRandom("x"), withFailingSigner(identity), "name", testTime)
	expectRejected(t, genesis, err, "create network: sign g2g/genesis/v1: no answer")
	chain, err := AdmitRoot(withFailingSigner(nw.founder), nw.genesis, identity.Key(), testTime)
	expectRejected(t, chain, err, "sign g2g/admission/v1: no answer")
	cert, err := MintCertificate(seededRandom("x"), withFailingSigner(identity), nw.genesis.Network(), Chain{}, 1, testTime, CertificateBackdate)
	expectRejected(t, cert, err, "create certificate: sign g2g/leaf/v1: no answer")
	token, err := NewToken(seededRandom("x"), Server, testTime, nw.genesis.Network(), identity.ID(), nil)
	noError(t, err)
	tokenSignature, identitySignature, err := token.Claim(withFailingSigner(identity), Binding{})
	expectRejected(t, tokenSignature, err, "sign g2g/register-identity/v1: no answer")
	expectRejected(t, identitySignature, err, "sign g2g/register-identity/v1: no answer")
}

// Sign signs a payload of MaxPayload bytes, but not one byte more.
func TestSigningEnforcesMaxPayload(t *testing.T) {
	i := namedIdentity(t, "a")
	e, err := i.Sign(DomainMemberRecord, NetworkID{1}, make([]byte, MaxPayload))
	noError(t, err)
	noError(t, e.Verify(DomainMemberRecord, NetworkID{1}))
	e, err = i.Sign(DomainMemberRecord, NetworkID{1}, make([]byte, MaxPayload+1))
	expectRejected(t, e, err, "sign g2g/contact/v1: payload is too large: 6145 bytes (maximum 6144)")
}
