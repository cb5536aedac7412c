package health

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A TokenState says whether a node could join with a token.
type TokenState string

// The states of a token.
const (
	TokenOpen     TokenState = "open"
	TokenStanding TokenState = "standing"
	TokenUsedUp   TokenState = "used up"
	TokenExpired  TokenState = "expired"
	TokenRevoked  TokenState = "revoked"
)

// Usable reports whether the token admits nodes.
func (s TokenState) Usable() bool { return s == TokenOpen || s == TokenStanding }

// StateOfToken returns the state of a token at the given time.
func StateOfToken(t *adminpb.Nomination, now time.Time) TokenState {
	switch {
	case t.GetRevokedAt() != 0:
		return TokenRevoked
	case !t.GetStanding() && t.GetUsed() >= t.GetUses():
		return TokenUsedUp
	case t.GetNotAfter() != 0 && now.Unix() >= t.GetNotAfter():
		return TokenExpired
	case t.GetStanding():
		return TokenStanding
	}
	return TokenOpen
}

// ExpiringTokens returns the standing tokens that need a replacement. Such a token is in the last
// ninth of its TTL, or has expired while its members have not, and no newer standing token has the
// same mode and label.
func ExpiringTokens(tokens []*adminpb.Nomination, now time.Time) (expiring []*adminpb.Nomination) {
	for _, t := range tokens {
		state := StateOfToken(t, now)
		expiry, end := time.Unix(t.GetNotAfter(), 0), time.Unix(t.GetEnds(), 0)
		membersRemain := state == TokenExpired && t.GetUsed() > 0 && now.Before(end)
		inUse := state == TokenStanding || membersRemain
		if !t.GetStanding() || !inUse || now.Before(tokenWarning(expiry, end)) {
			continue
		}
		replaces := func(other *adminpb.Nomination) bool {
			return StateOfToken(other, now) == TokenStanding && other.GetNotAfter() > t.GetNotAfter() &&
				other.GetMode() == t.GetMode() && other.GetLabel() == t.GetLabel()
		}
		if !slices.ContainsFunc(tokens, replaces) {
			expiring = append(expiring, t)
		}
	}
	return expiring
}

// tokenWarning returns when the last ninth of a standing token's TTL begins. The token's memberships end a
// third of the TTL after the token expires, so a third of that interval is a ninth of the TTL.
func tokenWarning(expiry, membershipsEnd time.Time) time.Time {
	return expiry.Add(-membershipsEnd.Sub(expiry) / 3)
}
