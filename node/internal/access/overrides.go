package access

import (
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A keep exempts a chain from one record. A vouch also overrides the records of lower signers. Older versions of g2g
// encoded both alike and treated both as vouches, so their records keep that meaning. This file decides which entries
// stay vouches when a record is signed again, and reports where the two rules give different results.

// vouchesOf returns the entries of r that count as vouches. In an older record, only the entries of the evicted node
// itself do, because g2g evict never keeps its target.
func (n *Network) vouchesOf(r pki.Revocation) []pki.ChainPin {
	if r.Confined {
		return slices.Clone(r.Kept[:r.Vouched])
	}
	return lists.Filter(r.Kept, func(pin pki.ChainPin) bool {
		l := n.byPin[pin]
		return l != nil && l.id == r.Node
	})
}

// vouchedSince returns a test for the links for which an authority over the signer of s has vouched in a newer record.
func (n *Network) vouchedSince(s records.SignedRevocation) func(*link) bool {
	signer := n.byChain[s.Chain.Hash()]
	return func(l *link) bool {
		return signer != nil && slices.ContainsFunc(n.Existing, func(other records.SignedRevocation) bool {
			vouches := slices.Contains(other.Kept[:other.Vouched], l.Chain.Pin())
			return vouches && other.Version > s.Version && n.hasAuthority(other.Signer, signer)
		})
	}
}

// inheritVouches returns the pins that the signer's record must vouch for if it takes the place of the given ones.
// Those are the signer's own vouches, and the chains whose present access depends on an override. Another signer's
// remaining vouches become keeps, because they would override more signers at this one's rank.
func (p *planner) inheritVouches(replaced ...pki.Revocation) (vouches []pki.ChainPin) {
	var withoutVouches []pki.Revocation
	for _, r := range replaced {
		if r.Signer == p.signer {
			vouches = append(vouches, p.vouchesOf(r)...)
		}

		// A planned record has no part in the present access, but the version that it replaces may have.
		existing := p.held(r.Signer, subjectOf(r))
		overriding := existing.Kept
		if existing.Confined {
			overriding = existing.Kept[:existing.Vouched]
		}
		if len(overriding) > 0 {
			withoutVouches = append(withoutVouches, onlyKeeping(existing))
		}

		for _, pin := range p.unknownPins(overriding) {
			if p.lowerSignerEvicts(existing, pin) {
				vouches = append(vouches, pin)
			}
		}
	}
	if len(withoutVouches) == 0 {
		return vouches
	}

	set := p.with(withoutVouches...)
	for _, l := range p.links {
		if !hasAccess(l) || p.allows(set, l) {
			continue
		}

		// The new record can exempt l through any link of its chain, and allow lists look at the member's other chains.
		for above := l; above != nil; above = above.parent {
			vouches = append(vouches, above.Chain.Pin())
		}
		vouches = append(vouches, pinsOf(p.bySubject[subject{node: l.id}])...)
	}
	return vouches
}

// onlyKeeping returns r with all of its entries turned into keeps.
func onlyKeeping(r pki.Revocation) pki.Revocation {
	r.Confined = true
	r.Vouched = 0
	return r
}

// lowerSignerEvicts reports whether a member below the signer of r evicts the same subject without exempting a pin.
func (n *Network) lowerSignerEvicts(r pki.Revocation, pin pki.ChainPin) bool {
	return slices.ContainsFunc(n.about[subjectOf(r)], func(lower records.SignedRevocation) bool {
		signer := n.byChain[lower.Chain.Hash()]
		inForce := lower.Out && signer != nil && hasAccess(signer)
		return inForce && n.hasAuthority(r.Signer, signer) && !slices.Contains(lower.Kept, pin)
	})
}

// withOlderKeepsConfined is like with, but the older records override only where they are known to vouch.
func (n *Network) withOlderKeepsConfined(added ...pki.Revocation) *pki.Revocations {
	return pki.NewRevocations(lists.Map(n.allRecords(added), func(r pki.Revocation) pki.Revocation {
		if !r.Confined {
			vouches := n.vouchesOf(r)
			r.Kept = append(vouches, r.Kept...)
			r.Confined = true
			r.Vouched = len(vouches)
		}
		return r
	}))
}

// An override is a member or a standing token that has access in spite of an eviction.
type override struct {
	*link
	eviction pki.Revocation
}

// overrides returns the members and standing tokens that the lenient set allows and the strict one evicts.
func (n *Network) overrides(lenient, strict *pki.Revocations) (found []override) {
	for _, l := range n.links {
		_, err := strict.Judge(l.Chain)
		eviction, evicted := errors.AsType[*pki.Eviction](err)
		if evicted && n.allows(lenient, l) && (l.standing || n.isCurrent(l)) {
			found = append(found, override{l, eviction.Revocation})
		}
	}
	return found
}

// listOverrides names the first few overrides, each with the signer of its eviction.
func (n *Network) listOverrides(list []override) string {
	return listFirst(lists.Map(list, func(o override) string {
		return fmt.Sprintf("%s (evicted by %s)", n.linkLabel(o.link), n.label(o.eviction.Signer.ID()))
	}))
}

// confirmOlderKeep turns the older keep on which the access of l rests into a vouch, which ends the warning about it.
// Without the authority for that, it changes nothing.
func (p *planner) confirmOlderKeep(l *link) {
	for range 2 * pki.MaxDepth { // as in reinstate
		_, err := p.withOlderKeepsConfined(p.Revocations...).Judge(l.Chain)
		eviction, evicted := errors.AsType[*pki.Eviction](err)
		if !evicted || p.override(eviction.Revocation, l, p.after()) != nil {
			return
		}
	}
}

// warnOfInheritedVouches names the members for which the plan newly vouches only to preserve their access.
func (p *planner) warnOfInheritedVouches() {
	if !slices.ContainsFunc(p.Revocations, func(r pki.Revocation) bool { return r.Vouched > 0 }) {
		return
	}
	var intended []pki.ChainPin
	if p.req.Vouch {
		intended = pinsOf(p.bySubject[subject{node: p.req.Peer}])
	}
	for _, r := range p.Revocations {
		intended = append(intended, p.vouchesOf(p.held(p.signer, subjectOf(r)))...)
	}
	inherited := lists.Filter(p.overrides(p.after(), p.with(lists.Map(p.Revocations, onlyKeeping)...)), func(o override) bool {
		for above := o.link; above != nil; above = above.parent {
			if slices.Contains(intended, above.Chain.Pin()) {
				return false
			}
		}
		return hasAccess(o.link)
	})
	if len(inherited) > 0 {
		p.warn("the command also vouches for members that an earlier record readmitted; evict any that should stay out: %s",
			p.listOverrides(inherited))
	}
}

// OverriddenEvictions warns of the evictions that a keep undoes, because an older version of g2g has signed it.
func (n *Network) OverriddenEvictions() (warnings []LimitWarning) {
	if kept := n.overrides(n.with(), n.withOlderKeepsConfined()); len(kept) > 0 {
		warnings = append(warnings, LimitWarning{
			"rulings", "these have access because an older version of g2g kept them or vouched for them: " + n.listOverrides(kept),
			"run g2g evict or g2g vouch for each, on a root or with --founder-key",
		})
	}
	return warnings
}
