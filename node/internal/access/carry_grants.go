package access

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// neverExpires is a time in Unix seconds that never comes.
const neverExpires = 1 << 62

// untilOfCopy returns the [pki.Grant.Until] that marks a grant about l as a retirement's copy: one second after l
// expires. The format of a grant cannot grow, and that field only says when to discard it.
func untilOfCopy(l *link) int64 {
	if l.standing {
		return l.Chain.IssuedAt() + 1
	}
	return neverExpires + 1
}

// maxGrantLead is how much older than a retirement the grants are that were signed with it, in milliseconds.
const maxGrantLead = uint64(10 * time.Second / time.Millisecond)

// isCopy reports whether a retirement signed g, which is a grant about l.
func (n *Network) isCopy(g pki.Grant, l *link) bool {
	if !g.Token.IsZero() {
		return false
	}
	if g.Until == untilOfCopy(l) {
		return true
	}
	// Older versions do not mark their copies, which come just before their signer's eviction of an ancestor.
	for above := l.parent; above != nil; above = above.parent {
		r := n.held(g.Signer, subject{node: above.id})
		if r.Out && !r.Confined && g.Version <= r.Version && r.Version-g.Version <= maxGrantLead {
			return true
		}
	}
	return false
}

// carryGrants adds grants that preserve the roles of the members that the plan keeps. The plan may evict the signers of
// their present grants, and an evicted signer's grants give no roles.
func (p *planner) carryGrants() {
	if p.Granted.IsEmpty() {
		return
	}

	revocationsBefore := p.with()
	revocationsAfter := p.after()
	grantsIgnoringEvictions := p.Granted.With(nil)
	grantsAfter := p.rolesAfter()

	for _, l := range p.links { // parents first, whose new grants limit what their descendants get
		if l.viaStandingToken() || !p.hasAuthority(p.signer, l) || !p.keepsAccess(revocationsAfter, l) {
			continue
		}

		was, is := p.decision(p.Granted, l), p.decision(grantsAfter, l)
		if !p.keepsAccess(revocationsBefore, l) && is.Signer.ID() == p.req.Peer { // Request.Reinstate restores this member
			was = p.decision(grantsIgnoringEvictions, l)
			if p.signedWhileEvicted(was) {
				was.Effect = records.HeldRoles{}
			}
		}

		wasInEffect := was.Decides && was.Why != records.GrantSignerEvicted
		staysInEffect := was.Signer == is.Signer && is.Why != records.GrantSignerEvicted
		if !wasInEffect || staysInEffect {
			continue
		}

		g := pki.Grant{Chain: l.Chain.Hash(), Name: cmp.Or(p.name(l.id), was.Name), Roles: was.Effect.Roles, MayGrant: was.Effect.MayGrant}
		g.Until = untilOfCopy(l)
		p.addGrant(g)
		grantsAfter = p.rolesAfter()
	}
}

// signedWhileEvicted reports whether a verdict gives roles by a grant that is dated after its signer's eviction.
func (n *Network) signedWhileEvicted(v records.GrantVerdict) bool {
	at := n.EvictedAt(v.Signer.ID())
	return v.Effect != records.HeldRoles{} && !at.IsZero() && v.Version >= pki.Revocation{}.Next(at)
}

// maxWarnings is the number of warnings after which a plan names no more members.
const maxWarnings = 64

// warnOfReinstatedRoles names the members that return with other roles than they had. A vouch does not sign
// the grants of an evicted signer again, because anyone with its key can backdate them.
func (p *planner) warnOfReinstatedRoles() {
	after := p.rolesAfter()
	unevicted := p.Granted.With(nil) // the grants as they would apply if nobody were evicted
	for _, m := range lists.Filter(p.Members, func(m Member) bool { return m.Action == Reinstate }) {
		l := p.current(m.ID)
		command := "g2g roles set " + m.ID.String()
		if token, pod := l.Chain.StandingToken(); pod {
			command = "g2g roles set --token " + token.String()
		}
		was := p.decision(unevicted, l)
		flag := p.founderFlag(after, l, was.Effect)
		_, verdicts := p.explain(unevicted, l)
		switch {
		case len(p.Warnings) >= maxWarnings:
			p.warn("more members may return with other roles than they had; check them with g2g roles")
			return
		case slices.ContainsFunc(verdicts, p.signedWhileEvicted):
			p.warn("%s has a grant that its signer made while evicted, and returns with %s; to change that, run %s ROLE%s",
				m.Label(), cmp.Or(m.RolesAfter.Roles.String(), "no roles"), command, flag)
		case was.Effect != p.decision(after, l).Effect:
			p.warn("%s returns without the roles that %s gave it, because an eviction voids that grant; if they are right, run %s %s --may-grant '%s'%s",
				m.Label(), p.label(was.Signer.ID()), command, cmp.Or(was.Effect.Roles.String(), "--none"), was.Effect.MayGrant, flag)
		}
	}
}

// keepsAccess reports whether l has access under the given records. For the link of a standing token, it is enough that
// one of the token's members has.
func (p *planner) keepsAccess(revocations *pki.Revocations, l *link) bool {
	if p.allows(revocations, l) {
		return true
	}
	return l.standing && slices.ContainsFunc(l.children, func(pod *link) bool { return p.allows(revocations, pod) })
}

// CheckCarried returns an error if revocation records would void grants that signer has not replaced.
func (n *Network) CheckCarried(signer pki.Key, records []pki.Revocation) error {
	p := &planner{Network: n, signer: signer, Plan: Plan{Revocations: records}}
	p.carryGrants()
	if len(p.Grants) > 0 {
		return Refusal("the change would void grants that have not been signed again; run the command again, with a current version of g2g")
	}
	return nil
}
