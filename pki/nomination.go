package pki

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

const (
	// MaxLabel is the maximum length of a token's label, in bytes.
	MaxLabel = 63
	// MaxUses is the highest limit that can be set on the number of times a token is used.
	MaxUses = 10_000
	// MaxTokenLife is the maximum TTL of a token. For standing tokens, see MaxStandingLife.
	MaxTokenLife = 30 * 24 * time.Hour
	// MaxUsers is the maximum number of recent token uses that a Nomination lists in Users.
	MaxUsers = 16

	nominationVersion = 1
)

// TokenUse records which node used a token, and when.
type TokenUse struct {
	Joiner ID
	At     int64 // Unix seconds on the nominator's clock
}

// A Nomination is the public record of a token: what the token permits, how often it has been used
// and whether it was revoked. Only the node that issued the token (the nominator) can sign the
// record. The nominator signs a new version after each change, and server-mode members keep the
// highest version.
//
// All times are Unix seconds on the nominator's clock.
type Nomination struct {
	Network     NetworkID
	Nominator   Key
	TokenKey    Key
	Mode        Mode
	MayNominate bool   // whether nodes that join with the token may admit others
	NotBefore   int64  // when the token becomes valid
	NotAfter    int64  // when the token expires
	Uses        uint32 // number of uses allowed
	For         ID     // the only node that may use the token; zero allows any node
	Label       string
	Version     uint64
	RevokedAt   int64      // 0 if the token has not been revoked
	Used        uint32     // number of uses so far
	Users       []TokenUse // up to MaxUsers most recent uses, oldest first
}

// Check returns an error if any field is out of range or inconsistent with another.
func (n Nomination) Check() error {
	switch {
	case !n.Mode.Valid():
		return fmt.Errorf("unknown %s", n.Mode)
	case n.Mode == Client && n.MayNominate:
		return fmt.Errorf("a client-mode member may not nominate")
	case n.Uses == 0 || n.Uses > MaxUses:
		return fmt.Errorf("invalid number of uses %d: must be between 1 and %d", n.Uses, MaxUses)
	case n.NotAfter <= n.NotBefore || n.NotBefore < 0 || n.NotAfter-n.NotBefore > int64(MaxTokenLife/time.Second):
		return fmt.Errorf("invalid TTL of %d seconds: must be between 1 and %d seconds",
			n.NotAfter-n.NotBefore, int64(MaxTokenLife/time.Second))
	case len(n.Label) > MaxLabel:
		return fmt.Errorf("label is too long: %d bytes (maximum %d)", len(n.Label), MaxLabel)
	case len(n.Users) > MaxUsers || n.Used > n.Uses || int(n.Used) < len(n.Users):
		return fmt.Errorf("inconsistent use counts: %d recorded, %d used, %d allowed", len(n.Users), n.Used, n.Uses)
	case n.RevokedAt < 0:
		return fmt.Errorf("revocation time is before 1970")
	case !printable(n.Label):
		return fmt.Errorf("label %q contains non-printable characters", n.Label)
	}
	return nil
}

// printable reports whether a terminal would display s unchanged.
func printable(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) || c == unicode.ReplacementChar })
}

// payload returns the encoding of the nomination that its nominator signs.
func (n Nomination) payload() []byte {
	w := make(writer, 0, 256)
	w.u8(nominationVersion)
	w.raw(n.Network[:])
	w.raw(n.Nominator[:])
	w.raw(n.TokenKey[:])
	w.u8(uint8(n.Mode))
	w.u8(boolByte(n.MayNominate))
	w.time(n.NotBefore)
	w.time(n.NotAfter)
	w.u32(n.Uses)
	w.raw(n.For[:])
	w.short([]byte(n.Label))
	w.u64(n.Version)
	w.time(n.RevokedAt)
	w.u32(n.Used)
	w.u8(uint8(len(n.Users))) //nolint:gosec // at most MaxUsers
	for _, u := range n.Users {
		w.raw(u.Joiner[:])
		w.time(u.At)
	}
	return w
}

// Sign validates the nomination and returns it in an envelope signed by nominator, whose key must
// match n.Nominator.
func (n Nomination) Sign(nominator *Identity) (Envelope, error) {
	if nominator.Key() != n.Nominator {
		return Envelope{}, fmt.Errorf("sign nomination: the signing key does not belong to the nominator")
	}
	if err := n.Check(); err != nil {
		return Envelope{}, fmt.Errorf("sign nomination: %w", err)
	}
	return nominator.Sign(DomainNomination, n.Network, n.payload())
}

// OpenNomination verifies the envelope's signature, then parses and validates the nomination in it.
// It does not check that the signer is allowed to issue tokens.
func OpenNomination(e Envelope, network NetworkID) (Nomination, error) {
	if err := e.Verify(DomainNomination, network); err != nil {
		return Nomination{}, fmt.Errorf("parse nomination: %w", err)
	}
	n, err := parseNomination(e.Payload)
	if err == nil && (n.Nominator != e.Key || n.Network != network) {
		err = fmt.Errorf("%w: the signing key or network does not match the record", ErrSignature)
	}
	if err == nil {
		err = n.Check()
	}
	if err != nil {
		return Nomination{}, fmt.Errorf("parse nomination: %w", err)
	}
	return n, nil
}

// parseNomination parses the result of Nomination.payload. The caller must validate it with Check.
func parseNomination(b []byte) (Nomination, error) {
	r := reader{b: b}
	r.version(nominationVersion)
	n := Nomination{
		Network: r.network(), Nominator: r.key(), TokenKey: r.key(), Mode: r.mode(), MayNominate: r.flag(),
		NotBefore: r.time(), NotAfter: r.time(), Uses: r.u32(), For: r.id(), Label: string(r.short()),
		Version: r.u64(), RevokedAt: r.time(), Used: r.u32(),
	}
	count := int(r.u8())
	if count > MaxUsers {
		return Nomination{}, fmt.Errorf("too many recorded token uses: %d (maximum %d)", count, MaxUsers)
	}
	for range count {
		n.Users = append(n.Users, TokenUse{Joiner: r.id(), At: r.time()})
	}
	return n, r.done()
}

// TokenID returns the ID of the token that the nomination describes.
func (n Nomination) TokenID() TokenID { return n.TokenKey.TokenID(n.Nominator.ID().Pin()) }

// WithUse returns the next version of the nomination, which records that joiner used the token. The
// caller must first check that the token has uses left; see [Nomination.Judge].
func (n Nomination) WithUse(joiner ID, now time.Time) Nomination {
	n.Version++
	n.Used++
	// Limiting the capacity makes append copy the list, which the previous version still uses.
	n.Users = append(n.Users[:len(n.Users):len(n.Users)], TokenUse{Joiner: joiner, At: now.Unix()})
	if len(n.Users) > MaxUsers {
		n.Users = n.Users[len(n.Users)-MaxUsers:]
	}
	return n
}

// Revoked returns the next version of the nomination, marked as revoked at time now.
func (n Nomination) Revoked(now time.Time) Nomination {
	n.Version++
	n.RevokedAt = now.Unix()
	return n
}
