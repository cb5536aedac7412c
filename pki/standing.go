package pki

import (
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// MaxStandingLife is the maximum TTL of a standing token.
	MaxStandingLife = 366 * 24 * time.Hour

	standingServerPrefix = "g2gs2_"
	standingClientPrefix = "g2gc2_"
	standingMark         = "standin" // followed by the mode, replaces the token ID in a standing token's own link
)

// A standing token admits nodes without a nominator. Its key is itself a link in the chain, and
// signs the link of each node that joins with it. The key is not a member and cannot evict anyone.
// The time in its link is when all memberships that it grants expire.

// standing reports whether a is the link of a standing token's key.
func (a Admission) standing() bool { return a.admits() != 0 }

// admits returns the mode that a standing token's link grants, or 0 for a member's link.
func (a Admission) admits() Mode {
	if string(a.Token[:len(standingMark)]) != standingMark {
		return 0
	}
	return Mode(a.Token[len(standingMark)])
}

// token returns the ID of the token that the link's subject joined with. For a standing token's own
// link, whose Token field holds standingMark instead, it derives that token's ID from its key.
func (a Admission) token() TokenID {
	if a.standing() {
		return a.Subject.TokenID(a.Nominator.ID().Pin())
	}
	return a.Token
}

// ErrBeyondToken indicates that an admission chain violates the restrictions of its standing token.
var ErrBeyondToken = errors.New("admission chain violates the restrictions of its standing token")

// A beyondToken is an error that matches ErrBeyondToken but has its own text.
type beyondToken string

func (b beyondToken) Error() string { return string(b) }
func (beyondToken) Unwrap() error   { return ErrBeyondToken }

// checkStanding checks a against the restrictions of the standing token whose link precedes it.
func (a Admission) checkStanding(tokenLink Admission) error {
	switch {
	case a.MayNominate:
		return beyondToken("a member admitted by a standing token must not be allowed to nominate")
	case a.Mode != tokenLink.admits():
		return beyondToken(fmt.Sprintf("claims %s mode, but its standing token grants %s mode", a.Mode, tokenLink.admits()))
	case a.Token != tokenLink.token():
		return beyondToken("token ID does not match the standing token in the previous link")
	}
	return nil
}

// StandingToken returns the ID of the standing token that the member joined with. If the member did
// not use a standing token, ok is false.
func (c Chain) StandingToken() (id TokenID, ok bool) {
	if n := len(c.links); n > 1 && c.links[n-2].standing() {
		return c.links[n-2].token(), true
	}
	return id, false
}

// NewStanding generates a standing (reusable) token. The maker argument is the issuer, and the
// above argument is the issuer's admission chain. Pass the zero Chain if the issuer is the founder
// key.
//
// The life argument is the token's TTL, between one minute and [MaxStandingLife]. Memberships
// granted by the token remain valid for another third of the TTL after the token expires. The
// returned Revocation announces the token to the network. The caller must sign that record with maker.
func NewStanding(
	random io.Reader, maker *Identity, above Chain, network NetworkID, mode Mode, now time.Time, life time.Duration, label string, addresses []string,
) (Token, Revocation, error) {
	fail := func(err error) (Token, Revocation, error) {
		return Token{}, Revocation{}, fmt.Errorf("create standing token: %w", err)
	}

	if life < time.Minute || life > MaxStandingLife {
		return fail(fmt.Errorf("invalid TTL %s: must be between 1 minute and %d days",
			life, MaxStandingLife/(24*time.Hour)))
	}
	if !above.IsZero() {
		if err := above.NominateError(); err != nil {
			return fail(err)
		}
		if above.Subject() != maker.Key() {
			return fail(errors.New("the admission chain does not belong to the issuer"))
		}
		if above.Depth()+1 >= MaxDepth { // the token and the joining node each need a link
			return fail(fmt.Errorf("this node's admission chain is too long (%d links); "+
				"use a member with a shorter chain, or add one with g2g join --founder-key", above.Depth()))
		}
	}

	t, err := NewToken(random, mode, now.Add(life), network, maker.ID(), addresses)
	if err != nil {
		return Token{}, Revocation{}, err
	}

	ends := now.Add(life + life/3).Unix()
	// The token's key must be a server that may nominate, or it could not sign the next link. The
	// mode that the token grants follows standingMark in the Token field.
	link := Admission{
		Network: network, Subject: t.Key(), Nominator: maker.Key(), Mode: Server, MayNominate: true,
		Depth: uint8(above.Depth() + 1), IssuedAt: ends, //nolint:gosec // at most MaxDepth
	}
	copy(link.Token[:], standingMark)
	link.Token[len(standingMark)] = uint8(mode)
	if t.chain, err = above.extend(maker, link); err != nil {
		return fail(err)
	}

	announcement := Revocation{
		Signer: maker.Key(), Token: t.ID(), Version: revocationTime(now), Until: ends, Mode: mode, Joins: t.NotAfter, Name: label,
	}
	if err := announcement.Check(); err != nil {
		return fail(err)
	}
	return t, announcement, nil
}

// revocationTime returns the lowest version for a revocation record that is signed at time now: the time
// in Unix milliseconds, but at least 1.
func revocationTime(now time.Time) uint64 { return uint64(max(1, now.UnixMilli())) }

// Next returns the version number for a record that supersedes r. The result is the greater of
// r.Version+1 and now.UnixMilli().
func (r Revocation) Next(now time.Time) uint64 { return max(r.Version+1, revocationTime(now)) }

// Standing reports whether t is a standing token. A standing token is reusable, and nodes can join
// with it without contacting its issuer.
func (t Token) Standing() bool { return !t.chain.IsZero() }

// Ends returns the time at which memberships granted by a standing token expire, in Unix seconds.
// It returns 0 for other tokens.
func (t Token) Ends() int64 { return t.chain.last().IssuedAt }

// Admit uses a standing token to create an admission chain for joiner, and checks the result with
// [VerifyChain]. It returns an error if t has expired or is not a standing token.
func (t Token) Admit(genesis Genesis, joiner Key, now time.Time) (Chain, error) {
	fail := func(err error) (Chain, error) { return Chain{}, fmt.Errorf("use standing token: %w", err) }
	switch {
	case !t.Standing():
		return fail(errors.New("not a standing token"))
	case now.Unix() >= t.NotAfter:
		return fail(fmt.Errorf("the token expired at %s; request a new token",
			time.Unix(t.NotAfter, 0).UTC().Format(time.DateTime+" UTC")))
	}
	c, err := t.chain.extend(t.identity(), Admission{
		Network: genesis.Network(), Subject: joiner, Nominator: t.Key(), Mode: t.Mode,
		Depth: uint8(t.chain.Depth() + 1), IssuedAt: now.Unix(), Token: t.chain.last().token(), //nolint:gosec // at most MaxDepth
	})
	if err == nil {
		c, err = VerifyChain(c.Bytes(), genesis)
	}
	if err != nil {
		return fail(err)
	}
	return c, nil
}
