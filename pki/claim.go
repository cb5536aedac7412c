package pki

import (
	"crypto/sha256"
	"fmt"
	"math"
	"strings"
	"time"
)

const (
	// ExporterLabel is the label with which keying material is exported from a TLS connection (RFC
	// 5705; RFC 8446, section 7.5). The exported material binds a join request to its connection,
	// in the same way as an RFC 9266 channel binding.
	ExporterLabel = "EXPORTER-g2g-register-v1"
	// NonceSize is the size, in bytes, of the nonce that a joining node receives from the member
	// that it connects to (the acceptor).
	NonceSize = 32
	// ExporterSize is the size of the keying material exported from TLS, in bytes.
	ExporterSize = 32

	// Tolerance is the clock skew allowed when checking a timestamp from another node.
	Tolerance = 5 * time.Minute
)

// A Binding identifies one attempt to join a network. It specifies the TLS connection, the nodes at
// both ends, the token, the mode and the joining node's member record. Both signatures in a [Claim]
// cover every field, so an attacker cannot substitute any of them.
type Binding struct {
	Exporter   [ExporterSize]byte // keying material exported from the TLS connection
	Nonce      [NonceSize]byte    // chosen by the acceptor
	Network    NetworkID
	Acceptor   ID // the member that the joining node connected to
	Joiner     ID
	Token      TokenID
	Mode       Mode
	RecordHash [sha256.Size]byte // hash of the exact payload bytes of the joiner's member record
}

// transcript returns the payload that both signatures cover: the hash of the fields.
func (b Binding) transcript() []byte {
	sum := sha256.Sum256(b.fields())
	return sum[:]
}

// fields encodes the binding. The encoding starts with the signer's role, "joiner", so that an
// acceptor's messages cannot be reflected back to it.
func (b Binding) fields() []byte {
	w := make(writer, 0, 256)
	w.short([]byte("joiner"))
	w.raw(b.Exporter[:])
	w.raw(b.Nonce[:])
	w.raw(b.Network[:])
	w.raw(b.Acceptor[:])
	w.raw(b.Joiner[:])
	w.raw(b.Token[:])
	w.u8(uint8(b.Mode))
	w.raw(b.RecordHash[:])
	return w
}

// Claim signs b with both the token key and the joining node's identity key. The two signatures
// prove that the node holds the token and owns its identity.
func (t Token) Claim(joiner *Identity, b Binding) (tokenSignature, identitySignature []byte, err error) {
	tokenSignature, err = signWith(t.identity().signer, DomainRegisterToken, b.Network, b.transcript())
	if err != nil {
		return nil, nil, err
	}
	identitySignature, err = signWith(joiner.signer, DomainRegisterIdentity, b.Network, b.transcript())
	if err != nil {
		return nil, nil, err
	}
	return tokenSignature, identitySignature, nil
}

// A Claim is a node's request to join with a token. The node that issued the token (the nominator)
// accepts or refuses the request.
type Claim struct {
	Binding           Binding
	Nominator         Pin // the node that issued the token
	TokenKey          Key
	JoinerKey         Key
	TokenSignature    []byte // signature of Binding by TokenKey
	IdentitySignature []byte // signature of Binding by JoinerKey
}

// A Refusal is an error that explains why a node was not admitted. A refused claim changes no
// state.
type Refusal struct {
	Reason string
	// Proven reports whether the joining node proved that it holds the token. If Proven is false,
	// send ErrUniform to that node instead of Reason.
	Proven bool
}

// Error returns the reason for the refusal. The reason is always safe to show to the operator. Do
// not send it to the joining node unless Proven is true.
func (r *Refusal) Error() string { return r.Reason }

// ErrUniform is the refusal message for a node that has not proved that it holds a token. The
// message is the same for every cause, so guessing tokens reveals nothing.
const ErrUniform = "registration refused: the token is not accepted here"

// Verify checks that the claim's keys match its binding and that both signatures are valid. On
// failure, it returns a [*Refusal].
func (c Claim) Verify() error {
	b := c.Binding
	if c.TokenKey.TokenID(c.Nominator) != b.Token || verifySignature(c.TokenKey, DomainRegisterToken, b.Network, b.transcript(), c.TokenSignature) != nil {
		return &Refusal{Reason: "the token's seal does not fit this connection"}
	}
	// The token's signature is valid, so the joining node has proved that it holds the token.
	if c.JoinerKey.ID() != b.Joiner || verifySignature(c.JoinerKey, DomainRegisterIdentity, b.Network, b.transcript(), c.IdentitySignature) != nil {
		return &Refusal{Reason: "the identity's seal does not fit this connection", Proven: true}
	}
	return nil
}

// Judge checks that the nomination permits the claim at time now, which must come from the
// nominator's clock. On failure, it returns a [*Refusal].
//
// Call [Claim.Verify] first. Judge assumes that the joining node holds the token, so it sets Proven
// in every refusal, which marks the reason as safe to disclose. Judge does not detect retries: if
// the same node has already used the token, the caller should return the earlier result instead.
func (n Nomination) Judge(now time.Time, c Claim) error {
	b := c.Binding
	nowUnix := now.Unix()
	refuse := func(format string, args ...any) error {
		return &Refusal{Reason: fmt.Sprintf(format, args...), Proven: true}
	}
	switch {
	case n.TokenKey != c.TokenKey || n.Network != b.Network:
		return refuse("the token belongs to another nomination")
	case n.Mode != b.Mode:
		return refuse("the token admits in %s mode, %s mode was asked for", n.Mode, b.Mode)
	case !n.For.IsZero() && n.For != b.Joiner:
		return refuse("the token is for node %s, not for %s", n.For, b.Joiner)
	case n.RevokedAt != 0:
		return refuse("the token was revoked %s ago", Span(nowUnix-n.RevokedAt))
	case nowUnix < n.NotBefore-int64(Tolerance/time.Second):
		return refuse("the token is valid only in %s: is a clock wrong?", Span(n.NotBefore-nowUnix))
	case nowUnix >= n.NotAfter:
		return refuse("the token expired %s ago", Span(nowUnix-n.NotAfter))
	case n.Used >= n.Uses:
		return refuse("the token is used up: %d of %d, last by %s", n.Used, n.Uses, n.lastUser())
	}
	return nil
}

// lastUser names the node that most recently used the token, for an error message.
func (n Nomination) lastUser() string {
	if len(n.Users) == 0 {
		return "an unknown node"
	}
	return n.Users[len(n.Users)-1].Joiner.String()
}

// Span formats a number of seconds as a duration without trailing zero units, such as "3m", "2h5m"
// or "0s". Values beyond the range of [time.Duration], about 292 years, are clamped.
func Span(seconds int64) string {
	const maxSeconds = int64(math.MaxInt64 / time.Second)
	d := time.Duration(min(max(seconds, -maxSeconds), maxSeconds)) * time.Second
	s := d.String()
	// Duration.String writes every unit. Shorten "2h5m0s" to "2h5m", and "2h0m0s" to "2h".
	for _, suffix := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(s, suffix) {
			s = s[:len(s)-len(suffix)+1]
		}
	}
	return s
}
