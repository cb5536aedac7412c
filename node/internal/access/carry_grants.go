package access

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/pki"
)

// carryGrants adds the grants that replace those of evicted signers, which have no effect. Members
// that are kept would otherwise lose their roles, or regain those that such a signer had removed. A
// member that is reinstated gets no role from an evicted signer, but the removals are repeated.
func (p *planner) carryGrants() {
	if p.Granted.IsEmpty() {
		return
	}
	before, rulings, unevicted := p.with(), p.after(), p.Granted.With(nil)
	after := p.rolesAfter()
	for _, l := range p.links { // parents first, whose new grants limit what their descendants get
		if l.parent != nil && l.parent.standing || !p.hasAuthority(p.signer, l) || !p.keepsAccess(rulings, l) {
			continue
		}
		was, is := p.decision(p.Granted, l), p.decision(after, l)
		want, carry := was.Effect, true
		if !p.keepsAccess(before, l) {
			if was = p.decision(unevicted, l); p.req.KeepOthers && was.Signer.ID() == p.req.Peer {
				want = was.Effect
			} else {
				want = was.Effect.Intersect(is.Effect)
				carry = want != is.Effect
			}
		}
		if !carry || !was.Decides || was.Signer == is.Signer {
			continue
		}
		g := pki.Grant{Chain: l.Chain.Hash(), Name: cmp.Or(p.name(l.id), was.Name), Roles: want.Roles, MayGrant: want.MayGrant}
		if l.standing {
			g.Until = l.Chain.IssuedAt()
		}
		p.addGrant(g)
		after = p.rolesAfter()
	}
	p.carryUnknown(rulings, after)
}

// carryUnknown replaces with empty ones the grants about unknown chains that the plan voids while it keeps
// some of their signer's descendants. An absent member below those could regain a removed role, and no
// preview can show whom a role would go to.
func (p *planner) carryUnknown(rulings *pki.Rulings, after *roles.Set) {
	for _, g := range p.Granted.All() {
		signer := p.byChain[g.SignerChain.Hash()]
		if !g.Token.IsZero() || g.Version == 0 || p.byChain[g.Chain] != nil || signer == nil || signer.denied != nil ||
			p.allows(rulings, signer) || !slices.ContainsFunc(signer.children, func(l *link) bool { return p.keepsBelow(rulings, l) }) {
			continue
		}
		overridden := slices.ContainsFunc(signer.Chain.Links(), func(above pki.Admission) bool {
			return after.Held(pki.Grant{Signer: above.Nominator, Chain: g.Chain}).Version != 0
		})
		if !overridden {
			g.Roles, g.MayGrant = pki.Roles{}, pki.Roles{}
			p.addGrant(g.Grant)
		}
	}
}

// keepsAccess reports whether a member has access, or some member of a standing token.
func (p *planner) keepsAccess(rulings *pki.Rulings, l *link) bool {
	return p.allows(rulings, l) || l.standing && p.keepsBelow(rulings, l)
}

func (p *planner) keepsBelow(rulings *pki.Rulings, l *link) bool {
	return !l.walk(func(below *link) bool { return !p.allows(rulings, below) })
}

// CheckCarried returns an error if revocation records would void grants that signer has not replaced.
func (n *Network) CheckCarried(signer pki.Key, records []pki.Ruling) error {
	p := &planner{Network: n, signer: signer, Plan: Plan{Rulings: records}}
	if p.carryGrants(); len(p.Grants) > 0 {
		return Refusal("the change would void grants that have not been signed again; run the command again, with a current version of g2g")
	}
	return nil
}
