package access

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file deals with what a change of roles means beyond its subject's present chain.

// clearOtherAdmissions removes the roles of a member's other valid chains, if they exceed the wanted ones.
// The member could otherwise return to such a chain, for example from a backup. A removal of all roles
// covers every chain, because this node may have missed a grant.
func (p *planner) clearOtherAdmissions(id pki.ID, current *link, want records.HeldRoles) {
	exceeds := func(l *link) bool {
		got := p.rolesAfter().Of(l.Chain)
		return l != current && l.denied == nil && got.Intersect(want) != got
	}
	for _, l := range p.bySubject[subject{node: id}] {
		removesAll := want == records.HeldRoles{} && l != current && l.denied == nil
		clears := exceeds(l) || removesAll
		if _, pod := l.Chain.StandingToken(); clears && !pod && p.hasAuthority(p.signer, l) {
			p.addGrant(pki.Grant{Chain: l.Chain.Hash(), Name: p.name(id)})
		}
		if exceeds(l) { // evaluated again, because the plan may now have a grant that clears it
			p.warn("%s has another admission, from token %s, that still gives it roles; revoke that with g2g evict --token %[2]s",
				p.label(id), l.token)
		}
	}
}

// checkAncestorsHeard handles a removal that finds nothing to remove. The operator may know of a grant that this node
// has missed, and an ancestor's grant would override the removal. It warns of each ancestor that did not answer, and
// fails if no other server answered either.
func (p *planner) checkAncestorsHeard() error {
	answered := func(l *link) bool { return l.Running && !slices.Contains(p.Silent, l.id) }
	connected := slices.ContainsFunc(p.links, func(l *link) bool {
		return answered(l) && l.id != p.signer.ID() && l.Chain.Mode() == pki.Server
	})
	for l := p.current(p.signer.ID()); l != nil && l.parent != nil; l = l.parent {
		if above := l.parent; hasAccess(above) && !answered(above) {
			why := fmt.Sprintf("this node sees nothing to remove, but cannot reach %s, whose grants take precedence; %s",
				p.label(above.id), p.runOn(above.Chain.Subject()))
			p.warn("%s", why)
			if !connected {
				return Refusal(why)
			}
		}
	}
	return nil
}

// warnOfOwnGrants names the members of a token whose roles a grant about that token does not decide.
func (p *planner) warnOfOwnGrants(token pki.TokenID, want records.HeldRoles) {
	after := p.rolesAfter()
	for _, l := range p.bySubject[subject{token: token}] {
		command := "g2g roles set " + l.id.Short() + p.founderFlag(after, l, want)
		switch got := after.Of(l.Chain); {
		case l.denied != nil || !p.isCurrent(l): // no member has access through this chain now
		case !got.MayGrant.Without(want.MayGrant).IsZero():
			p.warn("%s has a grant of its own, holds %s and may grant %s; change that with %s",
				p.label(l.id), cmp.Or(got.Roles.String(), "no roles"), got.MayGrant, command)
		case got.Roles != want.Roles:
			p.warn("%s has a grant of its own and holds %s; change that with %s",
				p.label(l.id), cmp.Or(got.Roles.String(), "no roles"), command)
		}
	}
}

// warnOfTokens names the other usable tokens whose roles the plan changes. If the target is a standing token that loses
// a role, it also warns that the older streams of members that have switched to another token end.
func (p *planner) warnOfTokens(target *link) {
	after := p.rolesAfter()
	for _, t := range p.openTokens() {
		if l := p.current(t.issuer.ID()); l != nil && t.id != p.Token {
			if is := after.ForToken(t.issuer, l.Chain, t.id); is != p.Granted.ForToken(t.issuer, l.Chain, t.id) {
				p.warn("nodes that join with token %s will hold %s", t.id, cmp.Or(is.Roles.String(), "no roles"))
			}
		}
	}
	if target != nil && target.standing && slices.ContainsFunc(target.children, func(l *link) bool {
		return l.denied == nil && !p.isCurrent(l) && !p.Granted.Of(l.Chain).Roles.Without(after.Of(l.Chain).Roles).IsZero()
	}) {
		p.warn("some members have switched from this token to another; the change ends the streams that they opened before that")
	}
}
