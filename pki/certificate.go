package pki

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/big"
	"time"
)

const (
	// MaxCertificate is the maximum size of a DER-encoded certificate, in bytes.
	MaxCertificate = 8 << 10
	// CertificateBackdate is how far a new certificate's validity period extends into the past, so that
	// peers whose clocks are behind accept it.
	CertificateBackdate = time.Hour

	certificateVersion = 1
)

// OIDs of a certificate's two extensions, under the arc 2.25 with a randomly chosen number.
var (
	oidIdentity = asn1.ObjectIdentifier{2, 25, 1793266418, 1}
	oidChain    = asn1.ObjectIdentifier{2, 25, 1793266418, 2}
)

// A Certificate is a node's short-lived TLS certificate and its private key. The key is kept only in
// memory, and printing a Certificate does not reveal it.
type Certificate struct {
	TLS    tls.Certificate
	Claims CertificateClaims
}

// CertificateClaims holds the contents of a verified certificate: the identity that endorsed it, its
// network, its epoch (sequence number) and its validity period. The claims alone do not prove
// membership. Use [Trust.Judge] to verify the admission chain.
type CertificateClaims struct {
	Key       Key // the node's public identity key
	ID        ID
	Network   NetworkID // zero if the node has not joined a network
	Epoch     uint64    // increases with each certificate rotation
	NotBefore time.Time
	NotAfter  time.Time
	Chain     []byte            // encoded admission chain, not yet verified
	Hash      [sha256.Size]byte // SHA-256 hash of the DER-encoded certificate
}

// Fingerprint returns the certificate's SHA-256 hash in hexadecimal.
func (c CertificateClaims) Fingerprint() string { return hex.EncodeToString(c.Hash[:]) }

// certificatePayload returns what the identity key signs for a certificate: every value that the verifier
// compares with the certificate's own fields. libp2p signs only the key, so a thief of that key can keep issuing
// certificates for it. Here, a stolen key expires with its certificate, and the thief cannot swap in another chain of
// the same member.
func certificatePayload(spki []byte, notBefore, notAfter time.Time, epoch uint64, chain []byte) []byte {
	keyHash := sha256.Sum256(spki)
	chainHash := sha256.Sum256(chain)
	w := make(writer, 0, 128)
	w.u8(certificateVersion)
	w.raw(keyHash[:])
	w.time(notBefore.Unix())
	w.time(notAfter.Unix())
	w.u64(epoch)
	w.raw(chainHash[:])
	return w
}

// MintCertificate generates a key pair and a self-signed certificate endorsed by identity. The certificate
// is valid from now.Add(-CertificateBackdate) until now.Add(life).
func MintCertificate(random io.Reader, identity *Identity, network NetworkID, chain Chain, epoch uint64, now time.Time, life time.Duration) (*Certificate, error) {
	public, private, err := ed25519.GenerateKey(random)
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	return mintCertificate(identity, public, private, network, chain.Bytes(), epoch, now.Add(-CertificateBackdate), now.Add(life))
}

// mintCertificate is MintCertificate for a given key pair, encoded chain and validity period.
func mintCertificate(identity *Identity, public ed25519.PublicKey, private ed25519.PrivateKey, network NetworkID, chain []byte, epoch uint64, notBefore, notAfter time.Time) (*Certificate, error) {
	// X.509 stores whole seconds.
	notBefore, notAfter = notBefore.UTC().Truncate(time.Second), notAfter.UTC().Truncate(time.Second)
	spki, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	signature, err := signWith(identity.signer, DomainCertificate, network, certificatePayload(spki, notBefore, notAfter, epoch, chain))
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	var endorsement writer
	endorsement.u8(certificateVersion)
	endorsement.raw(identity.key[:])
	endorsement.raw(network[:])
	endorsement.u64(epoch)
	endorsement.raw(signature)
	return signCertificate(public, private, notBefore, notAfter, epoch, endorsement, chain)
}

// signCertificate creates a self-signed certificate with the given identity and chain extensions.
func signCertificate(public ed25519.PublicKey, private ed25519.PrivateKey, notBefore, notAfter time.Time, epoch uint64, endorsement, chain []byte) (*Certificate, error) {
	template := &x509.Certificate{
		SerialNumber:          new(big.Int).SetUint64(epoch | 1<<63), // positive, with a fixed length
		Subject:               pkix.Name{CommonName: "g2g"},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
		ExtraExtensions:       []pkix.Extension{{Id: oidIdentity, Value: endorsement}, {Id: oidChain, Value: chain}},
	}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	// Read the claims back as a peer would. The clock is not known here, so verify at the last
	// moment of the validity period.
	claims, err := VerifyCertificate(notAfter, [][]byte{der})
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	return &Certificate{TLS: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: newKeySigner(private)}, Claims: claims}, nil
}

// VerifyCertificate verifies the DER-encoded certificate that a peer presented and returns its claims. It
// checks that:
//
//   - there is exactly one certificate;
//   - its self-signature is valid, which the TLS stack does not check;
//   - the node's identity key signed the certificate's public key, validity period, epoch, network
//     ID and admission chain;
//   - the certificate is valid at time now, allowing for a clock skew of [Tolerance].
//
// VerifyCertificate does not check membership; see [Trust.Judge].
func VerifyCertificate(now time.Time, certificates [][]byte) (CertificateClaims, error) {
	if len(certificates) != 1 {
		return CertificateClaims{}, fmt.Errorf("peer presented %d certificates, expected exactly one", len(certificates))
	}
	der := certificates[0]
	if len(der) > MaxCertificate {
		return CertificateClaims{}, fmt.Errorf("certificate is too large: %d bytes (maximum %d)", len(der), MaxCertificate)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return CertificateClaims{}, fmt.Errorf("invalid certificate: %w", err)
	}
	claims, err := openCertificate(cert)
	if err != nil {
		return CertificateClaims{}, fmt.Errorf("invalid certificate: %w", err)
	}
	if err := claims.VerifyLife(now); err != nil {
		return CertificateClaims{}, err
	}
	return claims, nil
}

// ErrValidity indicates that a certificate has expired or is not yet valid, usually because a clock
// is wrong. Test for it with [errors.Is].
var ErrValidity = errors.New("certificate is outside its validity period")

// A validityError matches ErrValidity but keeps the text of the error that it holds.
type validityError struct{ error }

func (validityError) Unwrap() error { return ErrValidity }

// VerifyLife returns an error wrapping [ErrValidity] if now is outside the certificate's validity
// period by more than [Tolerance]. No other check in [VerifyCertificate] depends on the time, so a caller
// that caches claims needs to repeat only this one.
func (c CertificateClaims) VerifyLife(now time.Time) error {
	if err := c.checkLife(now); err != nil {
		return fmt.Errorf("invalid certificate: %w", validityError{err})
	}
	return nil
}

// openCertificate verifies a certificate's self-signature and the signature by the node's identity key, and
// returns the claims. It does not check the validity period.
func openCertificate(cert *x509.Certificate) (CertificateClaims, error) {
	if _, ok := cert.PublicKey.(ed25519.PublicKey); !ok {
		return CertificateClaims{}, fmt.Errorf("unsupported key type %T, expected Ed25519", cert.PublicKey)
	}
	if err := cert.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature); err != nil {
		return CertificateClaims{}, errors.New("the certificate is not signed by its own key")
	}

	endorsement, err := extension(cert, oidIdentity, "identity")
	if err != nil {
		return CertificateClaims{}, err
	}
	chain, err := extension(cert, oidChain, "chain")
	if err != nil {
		return CertificateClaims{}, err
	}

	r := reader{b: endorsement}
	r.version(certificateVersion)
	c := CertificateClaims{
		Key: r.key(), Network: r.network(), Epoch: r.u64(), Chain: chain,
		NotBefore: cert.NotBefore, NotAfter: cert.NotAfter, Hash: sha256.Sum256(cert.Raw),
	}
	c.ID = c.Key.ID()
	signature := r.raw(SignatureSize)
	if err := r.done(); err != nil {
		return CertificateClaims{}, fmt.Errorf("identity extension: %w", err)
	}

	payload := certificatePayload(cert.RawSubjectPublicKeyInfo, cert.NotBefore, cert.NotAfter, c.Epoch, chain)
	if verifySignature(c.Key, DomainCertificate, c.Network, payload, signature) != nil {
		return CertificateClaims{}, fmt.Errorf("identity extension: %w: key, validity period, "+
			"epoch or chain differs from what was signed", ErrSignature)
	}
	return c, nil
}

// extension returns the value of the extension with the given OID, which must occur exactly once.
// The name appears in the error.
func extension(cert *x509.Certificate, oid asn1.ObjectIdentifier, name string) ([]byte, error) {
	var found []byte
	count := 0
	for _, e := range cert.Extensions {
		if e.Id.Equal(oid) {
			count++
			found = e.Value
		}
	}
	if count != 1 {
		return nil, fmt.Errorf("found %d %s extensions, expected exactly one", count, name)
	}
	return found, nil
}

// checkLife checks the validity period. Its errors include both times, because a wrong clock is the
// usual cause and is otherwise hard to find.
func (c CertificateClaims) checkLife(now time.Time) error {
	const layout = "2006-01-02 15:04:05 UTC"
	switch {
	case now.Add(Tolerance).Before(c.NotBefore):
		return fmt.Errorf("not valid before %s, local time is %s", c.NotBefore.UTC().Format(layout), now.UTC().Format(layout))
	case now.Add(-Tolerance).After(c.NotAfter):
		return fmt.Errorf("expired at %s, local time is %s", c.NotAfter.UTC().Format(layout), now.UTC().Format(layout))
	}
	return nil
}
