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

func (nw testNetwork) leaf(t testing.TB, label string) *Leaf {
	t.Helper()
	leaf, err := MintLeaf(seededRandom(label), nw.root, nw.genesis.Network(), nw.rootChain, 7, testTime, 24*time.Hour)
	noError(t, err)
	return leaf
}

// A draft is a certificate as an attacker would make it: every part at will.
type draft struct {
	notBefore, notAfter time.Time
	extensions          []pkix.Extension
	public              crypto.PublicKey
	signer              crypto.Signer
}

// draftOf takes a leaf apart, with its private key, as if that had been stolen.
func draftOf(t testing.TB, leaf *Leaf) draft {
	t.Helper()
	cert, err := x509.ParseCertificate(leaf.Certificate.Certificate[0])
	noError(t, err)
	d := draft{notBefore: cert.NotBefore, notAfter: cert.NotAfter, public: cert.PublicKey, signer: leaf.Certificate.PrivateKey.(crypto.Signer)}
	for _, e := range cert.Extensions {
		if e.Id.Equal(oidIdentity) || e.Id.Equal(oidChain) {
			d.extensions = append(d.extensions, e)
		}
	}
	return d
}

func (d draft) der(t testing.TB) []byte {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: d.notBefore, NotAfter: d.notAfter, ExtraExtensions: d.extensions}
	der, err := x509.CreateCertificate(seededRandom("certificate"), template, template, d.public, d.signer)
	noError(t, err)
	return der
}

// set replaces the value of one of the two extensions.
func (d draft) set(n int, value []byte) draft {
	d.extensions = append([]pkix.Extension(nil), d.extensions...)
	d.extensions[n].Value = value
	return d
}

func TestLeafVerifies(t *testing.T) {
	nw := newNetwork(t, "home")
	leaf := nw.leaf(t, "leaf")
	got, err := VerifyLeaf(testTime, leaf.Certificate.Certificate)
	noError(t, err)
	if got.Key != nw.root.Key() || got.ID != nw.root.ID() || got.Network != nw.genesis.Network() || got.Epoch != 7 || string(got.Chain) != string(nw.rootChain.Bytes()) ||
		!got.NotBefore.Equal(testTime.Add(-time.Hour)) || !got.NotAfter.Equal(testTime.Add(24*time.Hour)) || got.Fingerprint() != hex.EncodeToString(got.Hash[:]) {
		t.Errorf("claims %+v", got)
	}
	if got.Fingerprint() != leaf.Claims.Fingerprint() || got.Fingerprint() == nw.leaf(t, "another").Claims.Fingerprint() {
		t.Error("the fingerprint does not name the leaf")
	}
	alone, err := MintLeaf(seededRandom("leaf"), nw.root, NetworkID{}, Chain{}, 0, testTime, time.Hour)
	noError(t, err)
	if got := alone.Claims; !got.Network.IsZero() || len(got.Chain) != 0 || got.Epoch != 0 {
		t.Errorf("claims of a leaf without a network: %+v", got)
	}
}

func TestLeafForItsWholeLife(t *testing.T) {
	nw := newNetwork(t, "home")
	leaf := nw.leaf(t, "leaf").Certificate.Certificate
	for _, c := range []struct {
		now  time.Time
		want string
	}{
		{testTime.Add(-time.Hour - 5*time.Minute), ""},
		{testTime.Add(-time.Hour - 5*time.Minute - time.Nanosecond), "invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-09-21 13:08:19 UTC"},
		{testTime.Add(-time.Hour - 30*24*time.Hour), "invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-08-22 13:13:20 UTC"},
		{testTime.Add(24*time.Hour + 5*time.Minute), ""},
		{testTime.Add(24*time.Hour + 5*time.Minute + time.Nanosecond), "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2026-09-22 14:18:20 UTC"},
		{testTime.Add(365 * 24 * time.Hour).In(time.FixedZone("east", 7200)), "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2027-09-21 14:13:20 UTC"},
	} {
		got, err := VerifyLeaf(c.now, leaf)
		if c.want != "" {
			expectRejected(t, got, err, c.want)
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestVerifyLeafRefuses(t *testing.T) {
	const unsealed = "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed"
	const unsigned = "invalid certificate: the certificate is not signed by its own key"
	nw := newNetwork(t, "home")
	leaf := nw.leaf(t, "leaf")
	good := draftOf(t, leaf)
	if _, err := VerifyLeaf(testTime, [][]byte{good.der(t)}); err != nil {
		t.Fatal(err)
	}
	vouch, chain := good.extensions[0].Value, good.extensions[1].Value
	longer, _ := nw.chainOfDepth(t, 2)
	other := draftOf(t, nw.leaf(t, "another"))
	stranger := namedIdentity(t, "stranger").Key()
	onCurve, err := ecdsa.GenerateKey(elliptic.P256(), seededRandom("ecdsa"))
	noError(t, err)
	byRSA, err := rsa.GenerateKey(seededRandom("rsa"), 2048)
	noError(t, err)
	with := func(change func(*draft)) []byte { d := good; change(&d); return d.der(t) }
	der := leaf.Certificate.Certificate[0]
	_, garbage := x509.ParseCertificate([]byte("garbage"))
	for _, c := range []struct {
		what string
		der  []byte
		want string
	}{
		{"garbage", []byte("garbage"), "invalid certificate: " + garbage.Error()},
		{"bytes behind it", append(der[:len(der):len(der)], 0), "invalid certificate: x509: trailing data"},
		{"oversized", make([]byte, MaxLeaf+1), "certificate is too large: 8193 bytes (maximum 8192)"},
		{"broken self-signature", flipBit(der, 8*len(der)-20), unsigned},
		{"changed under the self-signature", flipBit(der, 8*20), unsigned},
		{"signed by another key", with(func(d *draft) { d.signer = other.signer }), unsigned},
		{"signed by a key of another kind", with(func(d *draft) { d.signer = onCurve }), unsigned},
		{"an ECDSA key", with(func(d *draft) { d.signer, d.public = onCurve, onCurve.Public() }), "invalid certificate: unsupported key type *ecdsa.PublicKey, expected Ed25519"},
		{"an RSA key", with(func(d *draft) { d.signer, d.public = byRSA, byRSA.Public() }), "invalid certificate: unsupported key type *rsa.PublicKey, expected Ed25519"},
		{"no extension", with(func(d *draft) { d.extensions = nil }), "invalid certificate: found 0 identity extensions, expected exactly one"},
		{"no identity", with(func(d *draft) { d.extensions = d.extensions[1:] }), "invalid certificate: found 0 identity extensions, expected exactly one"},
		{"no chain", with(func(d *draft) { d.extensions = d.extensions[:1] }), "invalid certificate: found 0 chain extensions, expected exactly one"},
		{"two identities", with(func(d *draft) { d.extensions = append(d.extensions[:2:2], d.extensions[0]) }), `invalid certificate: x509: certificate contains duplicate extension with OID "2.25.1793266418.1"`},
		{"two chains", with(func(d *draft) { d.extensions = append(d.extensions[:2:2], d.extensions[1]) }), `invalid certificate: x509: certificate contains duplicate extension with OID "2.25.1793266418.2"`},
		{"unknown version", good.set(0, flipBit(vouch, 1)).der(t), "invalid certificate: identity extension: unsupported version 3, expected 1"},
		{"empty identity", good.set(0, nil).der(t), "invalid certificate: identity extension: truncated input: 0 bytes left, need 1"},
		{"short identity", good.set(0, vouch[:len(vouch)-1]).der(t), "invalid certificate: identity extension: truncated input: 63 bytes left, need 64"},
		{"bytes behind the identity", good.set(0, append(vouch[:len(vouch):len(vouch)], 0)).der(t), "invalid certificate: identity extension: unexpected trailing bytes"},
		{"another identity's name", good.set(0, append(append([]byte{1}, stranger[:]...), vouch[33:]...)).der(t), unsealed},
		{"another network", good.set(0, flipBit(vouch, 8*40)).der(t), unsealed},
		{"another epoch", good.set(0, flipBit(vouch, 8*72)).der(t), unsealed},
		{"broken identity seal", good.set(0, flipBit(vouch, 8*100)).der(t), unsealed},
		{"S + L", good.set(0, append(vouch[:73:73], malleateSignature(vouch[73:])...)).der(t), unsealed},
		{"another chain", good.set(1, longer.Bytes()).der(t), unsealed},
		{"the chain taken out", good.set(1, nil).der(t), unsealed},
		{"bytes behind the chain", good.set(1, append(chain[:len(chain):len(chain)], 0)).der(t), unsealed},
		{"re-dated with the stolen leaf key", with(func(d *draft) { d.notAfter = testTime.AddDate(50, 0, 0) }), unsealed},
		{"back-dated with the stolen leaf key", with(func(d *draft) { d.notBefore = testTime.AddDate(-1, 0, 0) }), unsealed},
		{"the extensions on a key of the thief's", with(func(d *draft) { d.public, d.signer = other.public, other.signer }), unsealed},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := VerifyLeaf(testTime, [][]byte{c.der})
			expectRejected(t, got, err, c.want)
			if strings.Contains(c.want, ErrSeal.Error()) != errors.Is(err, ErrSeal) {
				t.Errorf("errors.Is(%q, ErrSeal) is %t", err, errors.Is(err, ErrSeal))
			}
		})
	}
	got, err := VerifyLeaf(testTime, nil)
	expectRejected(t, got, err, "peer presented 0 certificates, expected exactly one")
	got, err = VerifyLeaf(testTime, [][]byte{der, der})
	expectRejected(t, got, err, "peer presented 2 certificates, expected exactly one")
}

// An expired leaf is refused, and so is the same key dated anew: what libp2p's format lets pass.
func TestStolenLeafKeyOutlivesNothing(t *testing.T) {
	nw := newNetwork(t, "home")
	leaf := nw.leaf(t, "leaf")
	later := testTime.AddDate(0, 1, 0)
	got, err := VerifyLeaf(later, leaf.Certificate.Certificate)
	expectRejected(t, got, err, "invalid certificate: expired at 2026-09-22 14:13:20 UTC, local time is 2026-10-21 14:13:20 UTC")
	d := draftOf(t, leaf)
	d.notAfter = later.Add(time.Hour)
	got, err = VerifyLeaf(later, [][]byte{d.der(t)})
	expectRejected(t, got, err, "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed")
}

// A weak identity vouches for nobody: anybody could seal a leaf of it.
func TestLeafOfAWeakKeyIsRefused(t *testing.T) {
	nw := newNetwork(t, "home")
	d := draftOf(t, nw.leaf(t, "leaf"))
	key := Key{1}
	spki, err := x509.MarshalPKIXPublicKey(d.public)
	noError(t, err)
	signature := forgeSignature(key, signedMessage(DomainLeaf, nw.genesis.Network(), leafPayload(spki, d.notBefore, d.notAfter, 7, d.extensions[1].Value)))
	if signature == nil {
		t.Fatal("the forgery failed, so nothing is shown")
	}
	vouch := writer{leafVersion}
	vouch.raw(key[:])
	network := nw.genesis.Network()
	vouch.raw(network[:])
	vouch.u64(7)
	vouch.raw(signature)
	got, err := VerifyLeaf(testTime, [][]byte{d.set(0, vouch).der(t)})
	expectRejected(t, got, err, "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed")
}

func TestLeafRefusesEveryChange(t *testing.T) {
	nw := newNetwork(t, "home")
	der := nw.leaf(t, "leaf").Certificate.Certificate[0]
	for bit := 0; bit < len(der)*8; bit++ {
		if got, err := VerifyLeaf(testTime, [][]byte{flipBit(der, bit)}); err == nil || got.Key != (Key{}) {
			t.Errorf("bit %d changed: accepted", bit)
		}
	}
}

func TestMintLeafRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	network := nw.genesis.Network()
	leaf, err := MintLeaf(strings.NewReader("short"), nw.root, network, nw.rootChain, 1, testTime, time.Hour)
	expectRejected(t, leaf, err, "create certificate: unexpected EOF")
	leaf, err = MintLeaf(seededRandom("leaf"), nw.root, network, nw.rootChain, 1, testTime, -2*time.Hour)
	expectRejected(t, leaf, err, "create certificate: invalid certificate: not valid before 2026-09-21 13:13:20 UTC, local time is 2026-09-21 12:13:20 UTC")
	public, private, err := ed25519.GenerateKey(seededRandom("leaf"))
	noError(t, err)
	leaf, err = mintLeaf(nw.root, public, private, network, make([]byte, MaxLeaf-256), 1, testTime, testTime.Add(time.Hour))
	expectRejected(t, leaf, err, "create certificate: certificate is too large: 8387 bytes (maximum 8192)")
	leaf, err = mintLeaf(nw.root, public, private, network, nil, 1, testTime, testTime.AddDate(9000, 0, 0))
	if err == nil || leaf != nil || !strings.HasPrefix(err.Error(), "create certificate: ") {
		t.Errorf("a leaf until the year 11026: %v", err)
	}
}

// The deepest chain fits into a leaf.
func TestDeepestLeafFits(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, last := nw.chainOfDepth(t, MaxDepth)
	leaf, err := MintLeaf(seededRandom("leaf"), last, nw.genesis.Network(), chain, 1<<63+5, testTime, time.Hour)
	noError(t, err)
	if n := len(leaf.Certificate.Certificate[0]); n > MaxLeaf/2 || leaf.Claims.Epoch != 1<<63+5 {
		t.Errorf("%d bytes, epoch %d", n, leaf.Claims.Epoch)
	}
}

// The TLS stack takes the leaf, and its key by way of the signer that does not print.
func TestLeafShakesHands(t *testing.T) {
	nw := newNetwork(t, "home")
	leaf := nw.leaf(t, "leaf")
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{leaf.Certificate}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		SessionTicketsDisabled: true,
	}
	server, client := tls.Server(there, config), tls.Client(here, config)
	done := make(chan error, 1)
	go func() { done <- server.Handshake() }()
	noError(t, client.Handshake())
	noError(t, <-done)
	for _, c := range []*tls.Conn{server, client} {
		got, err := VerifyLeaf(testTime, [][]byte{c.ConnectionState().PeerCertificates[0].Raw})
		if err != nil || got.ID != nw.root.ID() {
			t.Errorf("shook hands with %s, %v", got.ID, err)
		}
	}
}
