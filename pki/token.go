package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"
)

const (
	serverTokenPrefix = "g2gs1_"
	clientTokenPrefix = "g2gc1_"

	// MaxTokenAddresses is the maximum number of registration addresses in a token.
	MaxTokenAddresses = 8
	// MaxToken is the maximum length of a token's text form. ParseToken rejects longer input
	// without decoding it.
	MaxToken = 8 << 10

	seedSize      = 16
	maxLinkBytes  = 1 + 116 + SignatureSize
	maxTokenBytes = 8 + 2*PinSize + seedSize + 1 + MaxTokenAddresses*(1+1+MaxAddress) + 1 + MaxDepth*maxLinkBytes + checksumSize
)

// TokenID is the public identifier of a token: a truncated hash of the nominator's [Pin] and the
// token's public key. Because the ID depends on the nominator, a member cannot overwrite another
// member's nomination by publishing one for the same key. Finding another key with the same ID takes about 2^64
// attempts.
type TokenID [8]byte

// TokenID returns the ID of the token that has public key k and was issued by nominator.
func (k Key) TokenID(nominator Pin) TokenID {
	w := make(writer, 0, 64)
	w.raw([]byte("g2g/token-id/v2"))
	w.raw(nominator[:])
	w.raw(k[:])
	sum := sha256.Sum256(w)
	return TokenID(sum[:8])
}

// String returns the ID as 16 hexadecimal digits.
func (t TokenID) String() string { return hex.EncodeToString(t[:]) }

// IsZero reports whether t is the zero value. Admissions created by [AdmitRoot] involve no token
// and have a zero token ID.
func (t TokenID) IsZero() bool { return t == TokenID{} }

// A Token is a secret credential that lets a node ask to join a network. Printing or logging a
// Token redacts the secret. Use [Token.Reveal] to obtain the text to give to the joining node.
type Token struct {
	Mode Mode
	// NotAfter is the expiry time, in Unix seconds on the nominator's clock. This field is
	// advisory, because the nominator enforces the expiry time that is recorded in the token's
	// Nomination. For a standing token, only the joining node checks the expiry time.
	NotAfter  int64
	Network   Pin
	Nominator Pin
	Addresses []string // registration addresses to try, in order
	seed      *secret
	chain     Chain // of a standing token's key; its signatures are not verified
}

// NewToken generates a token whose secret is read from random. It returns an error if the mode or
// an address is invalid, or if there are more than [MaxTokenAddresses] addresses.
func NewToken(random io.Reader, mode Mode, notAfter time.Time, network NetworkID, nominator ID, addresses []string) (Token, error) {
	t := Token{Mode: mode, NotAfter: notAfter.Unix(), Network: network.Pin(), Nominator: nominator.Pin(), Addresses: addresses}
	if !mode.Valid() {
		return Token{}, fmt.Errorf("create token: unknown %s", mode)
	}
	if len(addresses) > MaxTokenAddresses {
		return Token{}, fmt.Errorf("create token: too many addresses: %d (maximum %d)", len(addresses), MaxTokenAddresses)
	}
	for _, a := range addresses {
		if err := CheckAddress(a); err != nil {
			return Token{}, fmt.Errorf("create token: %w", err)
		}
	}
	seed := make([]byte, seedSize)
	if _, err := io.ReadFull(random, seed); err != nil {
		return Token{}, fmt.Errorf("create token: %w", err)
	}
	t.seed = newSecret(seed)
	return t, nil
}

// Reveal returns the full text form of the token, including its secret.
func (t Token) Reveal() string {
	var w writer
	w.time(t.NotAfter)
	w.raw(t.Network[:])
	w.raw(t.Nominator[:])
	w.raw(t.seed.reveal())
	w.u8(uint8(len(t.Addresses))) //nolint:gosec // at most MaxTokenAddresses
	for _, a := range t.Addresses {
		w.address(a)
	}
	w.raw(t.chain.Bytes())
	w.raw(checksum(t.prefix(), w))
	return t.prefix() + text.EncodeToString(w)
}

// prefix returns the start of the token's text form.
func (t Token) prefix() string { return tokenPrefix(t.Mode, t.Standing()) }

// tokenPrefix returns the start of a token's text form, which encodes its mode and whether it is
// standing.
func tokenPrefix(mode Mode, standing bool) string {
	switch {
	case mode == Client && standing:
		return standingClientPrefix
	case mode == Client:
		return clientTokenPrefix
	case standing:
		return standingServerPrefix
	}
	return serverTokenPrefix
}

// ParseToken parses a token in the format returned by [Token.Reveal]. Errors never include the
// input.
func ParseToken(s string) (Token, error) {
	if len(s) > MaxToken {
		return Token{}, fmt.Errorf("parse token: input is too long: %d characters (maximum %d)", len(s), MaxToken)
	}
	t, rest, standing, err := cutPrefix(s)
	if err != nil {
		return Token{}, err
	}
	b, err := decodeText(rest, maxTokenBytes)
	if err != nil {
		return Token{}, fmt.Errorf("parse token: %w", err)
	}
	bodySize := len(b) - checksumSize
	if bodySize < 0 || string(checksum(tokenPrefix(t.Mode, standing), b[:bodySize])) != string(b[bodySize:]) {
		return Token{}, fmt.Errorf("parse token: checksum mismatch: a character is wrong or missing")
	}
	if err := t.parseBody(b[:bodySize], standing); err != nil {
		return Token{}, fmt.Errorf("parse token: %w", err)
	}
	return t, nil
}

// parseBody fills t from the decoded bytes of a token, without the checksum. t.Mode must be set. A
// standing token's bytes end with the admission chain of its key, whose signatures are not verified.
func (t *Token) parseBody(b []byte, standing bool) error {
	r := reader{b: b}
	t.NotAfter = r.time()
	t.Network = Pin(r.raw(PinSize))
	t.Nominator = Pin(r.raw(PinSize))
	t.seed = newSecret(bytes.Clone(r.raw(seedSize)))

	addressCount := int(r.u8())
	if addressCount > MaxTokenAddresses {
		return fmt.Errorf("too many addresses: %d (maximum %d)", addressCount, MaxTokenAddresses)
	}
	for range addressCount {
		t.Addresses = append(t.Addresses, r.address())
	}

	if !standing {
		return r.done()
	}
	if r.err != nil {
		return r.err
	}

	links, err := parseLinks(r.b)
	if err != nil {
		return err
	}
	t.chain = Chain{links: links}.Until(len(links) - 1) // Until computes the chain's hash
	if t.chain.last().admits() != t.Mode {
		return errors.New("the embedded chain does not end in a standing token of the same mode")
	}
	return nil
}

// cutPrefix parses a token's prefix, which encodes its mode and whether it is standing.
func cutPrefix(s string) (t Token, rest string, standing bool, err error) {
	for _, mode := range []Mode{Server, Client} {
		for _, standing := range []bool{false, true} {
			if rest, ok := strings.CutPrefix(s, tokenPrefix(mode, standing)); ok {
				return Token{Mode: mode}, rest, standing, nil
			}
		}
	}
	return t, "", false, fmt.Errorf("parse token: not a g2g token: expected a prefix such as %q or %q",
		serverTokenPrefix, clientTokenPrefix)
}

// identity returns the token key: an Ed25519 key derived from the seed with HKDF-SHA256 (RFC 5869),
// salted with the network's pin.
func (t Token) identity() *Identity {
	seed, err := hkdf.Key(sha256.New, t.seed.reveal(), t.Network[:], "g2g/token-key/v1", ed25519.SeedSize)
	if err != nil {
		panic("pki: hkdf of a fixed size failed: " + err.Error()) // only for a size over 255 hashes
	}
	private := ed25519.NewKeyFromSeed(seed)
	return &Identity{signer: newKeySigner(private), key: Key(private.Public().(ed25519.PublicKey))}
}

// Key returns the public key derived from the token's secret. A [Nomination] stores this key.
func (t Token) Key() Key { return t.identity().Key() }

// ID returns the token's public identifier.
func (t Token) ID() TokenID { return t.Key().TokenID(t.Nominator) }

// String returns a redacted form of the token that contains only its prefix and ID.
func (t Token) String() string { return t.prefix() + "[" + t.ID().String() + "]" }

// GoString implements [fmt.GoStringer]. It returns the same redacted form as [Token.String].
func (t Token) GoString() string { return t.String() }

// Format implements [fmt.Formatter]. It writes the redacted form for every verb, so formatting
// cannot leak the secret.
func (t Token) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, t.String()) }

// LogValue implements [slog.LogValuer]. It returns the same redacted form as [Token.String].
func (t Token) LogValue() slog.Value { return slog.StringValue(t.String()) }
