package access

import (
	"slices"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file tells which changes are removals that another server must hold.

// OnlyAdds reports whether the grants of a change of roles give more roles and take none away. A change that alters
// nothing does not, because it may repeat a removal.
func (n *Network) OnlyAdds(grants []pki.Grant) bool {
	if len(grants) != 1 { // the others empty a member's earlier admissions
		return false
	}

	var before, after records.HeldRoles
	switch g := grants[0]; {
	case !g.Token.IsZero():
		held := n.Granted.Held(g)
		before = records.HeldRoles{Roles: held.Roles, MayGrant: held.MayGrant}
		after = records.HeldRoles{Roles: g.Roles, MayGrant: g.MayGrant}
	case n.byChain[g.Chain] != nil:
		before, _ = n.explain(n.Granted, n.byChain[g.Chain])
		after, _ = n.explain(n.Granted.With(n.with(), g), n.byChain[g.Chain])
	}
	return after != before && before.Intersect(after) == before
}

// ConcernsOnlyIssuer reports whether r revokes a token that only issuer can redeem, and evicts none of its members.
func (n *Network) ConcernsOnlyIssuer(r pki.Revocation, issuer pki.Key) bool {
	issued := slices.ContainsFunc(n.Nominations, func(t records.SignedNomination) bool { return t.TokenID() == r.Token && t.Nominator == issuer })
	if !issued {
		return false
	}
	after := n.with(r)
	return !slices.ContainsFunc(n.bySubject[subjectOf(r)], func(l *link) bool { return !n.allows(after, l) })
}
