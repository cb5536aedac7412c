package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
)

// certificate returns a certificate of the root with epoch 7, valid for 24 hours. Its key derives from label.
func (nw testNetwork) certificate(t testing.TB, label string) *Certificate {
	t.Helper()
	cert, err := MintCertificate(seededRandom(label), nw.root, nw.genesis.Network(), nw.rootChain, 7, testTime, 24*time.Hour)
	noError(t, err)
	return cert
}

// A draft holds the parts of a certificate, so that a test can change any of them as an attacker would.
type draft struct {
	notBefore, notAfter time.Time
	extensions          []pkix.Extension // the identity extension, then the chain extension
	public              crypto.PublicKey
	signer              crypto.Signer
}

// draftOf splits a certificate into its parts, including the private key, as if an attacker had stolen it.
func draftOf(t testing.TB, certificate *Certificate) draft {
	t.Helper()
	cert, err := x509.ParseCertificate(certificate.TLS.Certificate[0])
	noError(t, err)
	d := draft{notBefore: cert.NotBefore, notAfter: cert.NotAfter, public: cert.PublicKey, signer: certificate.TLS.PrivateKey.(crypto.Signer)}
	for _, e := range cert.Extensions {
		if e.Id.Equal(oidIdentity) || e.Id.Equal(oidChain) {
			d.extensions = append(d.extensions, e)
		}
	}
	return d
}

// der signs the draft and returns the encoded certificate.
func (d draft) der(t testing.TB) []byte {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: d.notBefore, NotAfter: d.notAfter, ExtraExtensions: d.extensions}
	der, err := x509.CreateCertificate(seededRandom("certificate"), template, template, d.public, d.signer)
	noError(t, err)
	return der
}

// withExtension returns a copy of d with a new value for extension n: 0 is the identity, and 1 is the chain.
func (d draft) withExtension(n int, value []byte) draft {
	d.extensions = append([]pkix.Extension(nil), d.extensions...)
	d.extensions[n].Value = value
	return d
}

// VerifyCertificate returns the claims that a certificate was created with. A node without a network can have a certificate too.
func TestCertificateVerifies(t *testing.T) {
	nw := newNetwork(t, "home")
	cert := nw.certificate(t, "leaf") // the root's, with epoch 7, valid from an hour ago for 24 more hours
	got, err := VerifyCertificate(testTime, cert.TLS.Certificate)
	noError(t, err)
	if got.Key != nw.root.Key() || got.ID != nw.root.ID() || got.Network != nw.genesis.Network() || got.Epoch != 7 || string(got.Chain) != string(nw.rootChain.Bytes()) ||
		!got.NotBefore.Equal(testTime.Add(-time.Hour)) || !got.NotAfter.Equal(testTime.Add(24*time.Hour)) || got.Fingerprint() != hex.EncodeToString(got.Hash[:]) {
		t.Errorf("got claims %+v, want those that the certificate was created with", got)
	}
	if got.Fingerprint() != cert.Claims.Fingerprint() || got.Fingerprint() == nw.certificate(t, "another").Claims.Fingerprint() {
		t.Error("the fingerprint changed in verification, or equals that of another certificate")
	}

	// A node that has not joined yet has no network ID and no chain.
	unjoined, err := MintCertificate(seededRandom("leaf"), nw.root, NetworkID{}, Chain{}, 0, testTime, time.Hour)
	noError(t, err)
	if got := unjoined.Claims; !got.Network.IsZero() || len(got.Chain) != 0 || got.Epoch != 0 {
		t.Errorf("certificate without a network: got claims %+v, want zero network, chain and epoch", got)
	}
}

// A certificate is accepted from NotBefore to NotAfter, with five minutes of tolerance for clock skew at both ends.
func TestCertificateValidityPeriod(t *testing.T) {
	nw := newNetwork(t, "home")
	cert := nw.certificate(t, "leaf").TLS.Certificate // valid from an hour before testTime until 24 hours after it
	for _, c := range []struct {
		now  time.Time
		want string // empty if the certificate is accepted
	}{
		{testTime.Add(-time.Hour - 5*time.Minute), ""},
		{testTime.Add(-time.Hour - 5*time.Minute - time.Nanosecond), "invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-09-21 13:08:19 UTC"},
		{testTime.Add(-time.Hour - 30*24*time.Hour), "invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-08-22 13:13:20 UTC"},
		{testTime.Add(24*time.Hour + 5*time.Minute), ""},
		{testTime.Add(24*time.Hour + 5*time.Minute + time.Nanosecond), "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2026-09-22 14:18:20 UTC"},
		// The error shows UTC, whatever the local time zone.
		{testTime.Add(365 * 24 * time.Hour).In(time.FixedZone("east", 7200)), "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2027-09-21 14:13:20 UTC"},
	} {
		got, err := VerifyCertificate(c.now, cert)
		if c.want != "" {
			expectRejected(t, got, err, c.want)
		} else if err != nil {
			t.Error(err)
		}
	}
}

// VerifyCertificate rejects every malformed or modified certificate, even if the attacker has its private key and signs it again.
// The error wraps ErrSignature exactly if the signature by the identity key is invalid.
func TestVerifyCertificateRefuses(t *testing.T) {
	const badIdentitySignature = "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed"
	const badSelfSignature = "invalid certificate: the certificate is not signed by its own key"
	nw := newNetwork(t, "home")
	cert := nw.certificate(t, "leaf")
	good := draftOf(t, cert)
	if _, err := VerifyCertificate(testTime, [][]byte{good.der(t)}); err != nil {
		t.Fatal(err)
	}
	identityExt, chain := good.extensions[0].Value, good.extensions[1].Value
	otherChain, _ := nw.chainOfDepth(t, 2)
	otherCert := draftOf(t, nw.certificate(t, "another"))
	outsider := namedIdentity(t, "stranger").Key()
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), seededRandom("ecdsa"))
	noError(t, err)
	rsaKey, err := rsa.GenerateKey(seededRandom("rsa"), 2048)
	noError(t, err)
	derWith := func(change func(*draft)) []byte { d := good; change(&d); return d.der(t) }
	der := cert.TLS.Certificate[0]
	_, parseErr := x509.ParseCertificate([]byte("garbage"))
	for _, c := range []struct {
		what string
		der  []byte
		want string
	}{
		{"garbage", []byte("garbage"), "invalid certificate: " + parseErr.Error()},
		{"trailing bytes", append(der[:len(der):len(der)], 0), "invalid certificate: x509: trailing data"},
		{"oversized", make([]byte, MaxCertificate+1), "certificate is too large: 8193 bytes (maximum 8192)"},
		{"broken self-signature", flipBit(der, 8*len(der)-20), badSelfSignature},
		{"changed after self-signing", flipBit(der, 8*20), badSelfSignature},
		{"signed by another key", derWith(func(d *draft) { d.signer = otherCert.signer }), badSelfSignature},
		{"signed by a key of another kind", derWith(func(d *draft) { d.signer = ecdsaKey }), badSelfSignature},
		{"an ECDSA key", derWith(func(d *draft) { d.signer, d.public = ecdsaKey, ecdsaKey.Public() }), "invalid certificate: unsupported key type *ecdsa.PublicKey, expected Ed25519"},
		{"an RSA key", derWith(func(d *draft) { d.signer, d.public = rsaKey, rsaKey.Public() }), "invalid certificate: unsupported key type *rsa.PublicKey, expected Ed25519"},
		{"no extension", derWith(func(d *draft) { d.extensions = nil }), "invalid certificate: found 0 identity extensions, expected exactly one"},
		{"no identity", derWith(func(d *draft) { d.extensions = d.extensions[1:] }), "invalid certificate: found 0 identity extensions, expected exactly one"},
		{"no chain", derWith(func(d *draft) { d.extensions = d.extensions[:1] }), "invalid certificate: found 0 chain extensions, expected exactly one"},
		{"two identities", derWith(func(d *draft) { d.extensions = append(d.extensions[:2:2], d.extensions[0]) }), `invalid certificate: x509: certificate contains duplicate extension with OID "2.25.1793266418.1"`},
		{"two chains", derWith(func(d *draft) { d.extensions = append(d.extensions[:2:2], d.extensions[1]) }), `invalid certificate: x509: certificate contains duplicate extension with OID "2.25.1793266418.2"`},
		// The identity extension holds the version in byte 0, then the identity key (from byte 1), the network ID (33), the
		// epoch (65) and the signature (73). flipBit counts in bits.
		{"unknown version", good.withExtension(0, flipBit(identityExt, 1)).der(t), "invalid certificate: identity extension: unsupported version 3, expected 1"},
		{"empty identity", good.withExtension(0, nil).der(t), "invalid certificate: identity extension: truncated input: 0 bytes left, need 1"},
		{"short identity", good.withExtension(0, identityExt[:len(identityExt)-1]).der(t), "invalid certificate: identity extension: truncated input: 63 bytes left, need 64"},
		{"trailing bytes in the identity", good.withExtension(0, append(identityExt[:len(identityExt):len(identityExt)], 0)).der(t), "invalid certificate: identity extension: unexpected trailing bytes"},
		{"another identity's key", good.withExtension(0, append(append([]byte{1}, outsider[:]...), identityExt[33:]...)).der(t), badIdentitySignature},
		{"another network", good.withExtension(0, flipBit(identityExt, 8*40)).der(t), badIdentitySignature},
		{"another epoch", good.withExtension(0, flipBit(identityExt, 8*72)).der(t), badIdentitySignature},
		{"broken identity signature", good.withExtension(0, flipBit(identityExt, 8*100)).der(t), badIdentitySignature},
		{"malleated signature (S + L)", good.withExtension(0, append(identityExt[:73:73], malleateSignature(identityExt[73:])...)).der(t), badIdentitySignature},
		{"another chain", good.withExtension(1, otherChain.Bytes()).der(t), badIdentitySignature},
		{"empty chain", good.withExtension(1, nil).der(t), badIdentitySignature},
		{"trailing bytes in the chain", good.withExtension(1, append(chain[:len(chain):len(chain)], 0)).der(t), badIdentitySignature},
		{"extended with the stolen certificate key", derWith(func(d *draft) { d.notAfter = testTime.AddDate(50, 0, 0) }), badIdentitySignature},
		{"backdated with the stolen certificate key", derWith(func(d *draft) { d.notBefore = testTime.AddDate(-1, 0, 0) }), badIdentitySignature},
		{"extensions copied to the attacker's key", derWith(func(d *draft) { d.public, d.signer = otherCert.public, otherCert.signer }), badIdentitySignature},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := VerifyCertificate(testTime, [][]byte{c.der})
			expectRejected(t, got, err, c.want)
			if strings.Contains(c.want, ErrSignature.Error()) != errors.Is(err, ErrSignature) {
				t.Errorf("errors.Is(%q, ErrSeal) is %t", err, errors.Is(err, ErrSignature))
			}
		})
	}

	// A peer must present exactly one certificate.
	got, err := VerifyCertificate(testTime, nil)
	expectRejected(t, got, err, "peer presented 0 certificates, expected exactly one")
	got, err = VerifyCertificate(testTime, [][]byte{der, der})
	expectRejected(t, got, err, "peer presented 2 certificates, expected exactly one")
}

// An expired certificate is refused, even if an attacker reissues it with its stolen key and new dates. libp2p's certificate
// format would accept the reissued one.
func TestStolenCertificateKeyCannotExtendValidity(t *testing.T) {
	nw := newNetwork(t, "home")
	cert := nw.certificate(t, "leaf")
	later := testTime.AddDate(0, 1, 0)
	got, err := VerifyCertificate(later, cert.TLS.Certificate)
	expectRejected(t, got, err, "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2026-10-21 14:13:20 UTC")

	// The attacker extends the validity period and signs the certificate again with the stolen key.
	reissued := draftOf(t, cert)
	reissued.notAfter = later.Add(time.Hour)
	got, err = VerifyCertificate(later, [][]byte{reissued.der(t)})
	expectRejected(t, got, err, "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed")
}

// Anyone can forge signatures for a weak identity key, so its certificates must not verify.
func TestCertificateOfWeakKeyIsRefused(t *testing.T) {
	nw := newNetwork(t, "home")
	d := draftOf(t, nw.certificate(t, "leaf"))
	weakKey := Key{1} // a point of small order
	spki, err := x509.MarshalPKIXPublicKey(d.public)
	noError(t, err)
	signature := forgeSignature(weakKey, signedMessage(DomainCertificate, nw.genesis.Network(), certificatePayload(spki, d.notBefore, d.notAfter, 7, d.extensions[1].Value)))
	if signature == nil {
		t.Fatal("test setup: could not forge a signature for the weak key")
	}

	// Build an identity extension with the weak key and the forged signature. 7 is the certificate's epoch.
	identityExt := writer{certificateVersion}
	identityExt.raw(weakKey[:])
	network := nw.genesis.Network()
	identityExt.raw(network[:])
	identityExt.u64(7)
	identityExt.raw(signature)
	got, err := VerifyCertificate(testTime, [][]byte{d.withExtension(0, identityExt).der(t)})
	expectRejected(t, got, err, "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed")
}

// A valid certificate is rejected if any one bit is flipped.
func TestCertificateRefusesBitFlips(t *testing.T) {
	nw := newNetwork(t, "home")
	der := nw.certificate(t, "leaf").TLS.Certificate[0]
	for bit := 0; bit < len(der)*8; bit++ {
		if got, err := VerifyCertificate(testTime, [][]byte{flipBit(der, bit)}); err == nil || got.Key != (Key{}) {
			t.Errorf("VerifyLeaf accepted the certificate with bit %d flipped", bit)
		}
	}
}

// No certificate is created if the source of randomness runs out, or if peers would reject the result.
func TestMintCertificateRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	network := nw.genesis.Network()
	cert, err := MintCertificate(strings.NewReader("short"), nw.root, network, nw.rootChain, 1, testTime, time.Hour)
	expectRejected(t, cert, err, "create certificate: unexpected EOF")
	// The validity period ends before it starts.
	cert, err = MintCertificate(seededRandom("leaf"), nw.root, network, nw.rootChain, 1, testTime, -2*time.Hour)
	expectRejected(t, cert, err, "create certificate: invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-09-21 12:13:20 UTC")
	public, private, err := ed25519.GenerateKey(seededRandom("leaf"))
	noError(t, err)
	// The chain leaves too little space for the rest of the certificate.
	cert, err = mintCertificate(nw.root, public, private, network, make([]byte, MaxCertificate-256), 1, testTime, testTime.Add(time.Hour))
	expectRejected(t, cert, err, "create certificate: certificate is too large: 8387 bytes (maximum 8192)")
	// X.509 cannot encode a year after 9999.
	cert, err = mintCertificate(nw.root, public, private, network, nil, 1, testTime, testTime.AddDate(9000, 0, 0))
	if err == nil || cert != nil || !strings.HasPrefix(err.Error(), "create certificate: ") {
		t.Errorf("certificate valid until the year 11026: got error %v, want a creation error and no certificate", err)
	}
}

// A certificate with the longest possible chain uses at most half of MaxCertificate.
func TestLongestChainFitsInCertificate(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, last := nw.chainOfDepth(t, MaxDepth)
	// The epoch has its top bit set, which the serial number also uses. The claims must still report it exactly.
	cert, err := MintCertificate(seededRandom("leaf"), last, nw.genesis.Network(), chain, 1<<63+5, testTime, time.Hour)
	noError(t, err)
	if n := len(cert.TLS.Certificate[0]); n > MaxCertificate/2 || cert.Claims.Epoch != 1<<63+5 {
		t.Errorf("got %d bytes and epoch %d, want at most %d bytes and epoch 1<<63+5", n, cert.Claims.Epoch, MaxCertificate/2)
	}
}

// crypto/tls accepts the certificate and its private key, which is wrapped in a signer that cannot be printed.
func TestCertificateWorksInTLSHandshake(t *testing.T) {
	nw := newNetwork(t, "home")
	cert := nw.certificate(t, "leaf")
	clientEnd, serverEnd := net.Pipe()
	defer clientEnd.Close()
	defer serverEnd.Close()
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert.TLS}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		SessionTicketsDisabled: true,
	}
	server, client := tls.Server(serverEnd, config), tls.Client(clientEnd, config)
	done := make(chan error, 1)
	go func() { done <- server.Handshake() }()
	noError(t, client.Handshake())
	noError(t, <-done)
	for _, c := range []*tls.Conn{server, client} {
		got, err := VerifyCertificate(testTime, [][]byte{c.ConnectionState().PeerCertificates[0].Raw})
		if err != nil || got.ID != nw.root.ID() {
			t.Errorf("peer certificate: got ID %s, %v; want %s", got.ID, err, nw.root.ID())
		}
	}
}
