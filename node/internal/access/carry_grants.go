package access

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/pki"
)

// carryGrants adds the grants that replace those of the signers that the plan evicts, which would give
// no roles to the members that it keeps.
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
		if !p.keepsAccess(before, l) && is.Signer.ID() == p.req.Peer { // Reinstate brings it back
			was = p.decision(unevicted, l)
		}
		if !was.Decides || was.Why == roles.SignerEvicted || was.Signer == is.Signer && is.Why != roles.SignerEvicted {
			continue
		}
		g := pki.Grant{Chain: l.Chain.Hash(), Name: cmp.Or(p.name(l.id), was.Name), Roles: was.Effect.Roles, MayGrant: was.Effect.MayGrant}
		if l.standing {
			g.Until = l.Chain.IssuedAt()
		}
		p.addGrant(g)
		after = p.rolesAfter()
	}
}

// keepsAccess reports whether a member has access, or some member of a standing token.
func (p *planner) keepsAccess(rulings *pki.Rulings, l *link) bool {
	return p.allows(rulings, l) || l.standing && slices.ContainsFunc(l.children, func(pod *link) bool { return p.allows(rulings, pod) })
}

// CheckCarried returns an error if revocation records would void grants that signer has not replaced.
func (n *Network) CheckCarried(signer pki.Key, records []pki.Ruling) error {
	p := &planner{Network: n, signer: signer, Plan: Plan{Rulings: records}}
	if p.carryGrants(); len(p.Grants) > 0 {
		return Refusal("the change would void grants that have not been signed again; run the command again, with a current version of g2g")
	}
	return nil
}
