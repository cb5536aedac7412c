package access

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// maxCarried limits the records of evicted members that one plan signs again.
const maxCarried = 256

// takeOver returns a copy of another signer's record whose kept list exempts the known members for which spare is true,
// and the unknown members that the original exempts. A plain copy could affect other members, because the new signer
// has authority over more chains. If the signer has its own eviction of the subject, the copy replaces that, and so
// exempts no unknown member that either record evicts.
func (p *planner) takeOver(r pki.Revocation, spare func(*link) bool) pki.Revocation {
	own := p.planned(subjectOf(r))
	replaced := []pki.Revocation{own}
	// An original that stays in force goes on vouching by itself.
	if signer := p.current(r.Signer.ID()); signer != nil && !p.allows(p.after(), signer) {
		replaced = append(replaced, r)
	}
	vouches := p.inheritVouches(replaced...)
	unknown := p.unknownPins(r.Kept)
	if own.Out {
		unknown = lists.Filter(p.unknownPins(own.Kept), func(pin pki.ChainPin) bool {
			return slices.Contains(r.Kept, pin) || slices.Contains(p.vouchesOf(own), pin)
		})
		r = own
	}
	r.Signer = p.signer
	r.Until = 0
	return p.exempt(r, append(unknown, pinsOf(p.branches(subjectOf(r), spare, true))...), vouches)
}

// carryOver adds the revocation records of an evicted member to the plan, to be signed again. An evicted signer's
// records are void, so keeping or reinstating its descendants would otherwise restore the nodes and tokens that it
// evicted. A link is opened if the plan keeps or reinstates it. Only the records that pass the filter and may apply
// below an opened link are added. The other evictions of IDs are left to carryByID.
func (p *planner) carryOver(evicted pki.ID, filter func(records.SignedRevocation) bool, opened func(*link) bool) error {
	after := p.after()
	openNames := p.openBranches(evicted, opened)

	// A member that signed many records must remain possible to retire. Those about unknown subjects can be left
	// out if no branch stays open that could contain the subjects.
	skipUnknown := (len(openNames) == 0 || p.req.Force) &&
		lists.Count(p.Existing, func(s records.SignedRevocation) bool { return s.Signer.ID() == evicted }) > maxCarried
	if skipUnknown && len(openNames) > 0 {
		p.warn("this drops the records of %s about IDs and tokens that no member knows; any that joined through these regain access: %s",
			p.label(evicted), listFirst(openNames))
	}

	var names []string
	for _, s := range p.Existing {
		if skipUnknown && len(p.bySubject[subjectOf(s.Revocation)]) == 0 {
			continue
		}

		evictsAnother := s.Out && s.Signer.ID() == evicted && s.Node != evicted
		// A vouch copies records that have long been void, and whose subjects may have been vouched for since.
		own := p.held(p.signer, subjectOf(s.Revocation))
		withdrawn := p.req.Vouch && !own.Out && own.Version > s.Version
		if !evictsAnother || withdrawn || !filter(s) || p.isCovered(s) {
			continue
		}

		if !p.appliesBelow(s, opened) {
			if len(openNames) > 0 && p.keepsIDOut(s.Revocation) {
				p.byID = append(p.byID, s.Revocation)
			}
			continue
		}

		if slices.ContainsFunc(p.Revocations, func(r pki.Revocation) bool { return subjectOf(r) == subjectOf(s.Revocation) }) {
			continue // add would replace the record that the plan already has about this subject
		}
		if len(p.Revocations) > maxCarried {
			return fmt.Errorf("more than %d revocation records of %s would have to be signed again, because they may apply below %s; "+
				"retire or revoke those first, or evict with --force to drop the records about IDs that no member knows",
				maxCarried, p.label(evicted), listFirst(openNames))
		}

		p.addCopy(p.copyOf(s.Revocation, after), s.Revocation)
		names = append(names, p.subjectLabel(s.Revocation))
	}

	if len(names) > 0 {
		p.warn("what %s evicted or revoked stays so: %s", p.label(evicted), strings.Join(names, ", "))
	}
	return nil
}

// copyOf returns the signer's copy of an evicted member's record. The set after holds the records that the request
// itself needs.
func (p *planner) copyOf(r pki.Revocation, after *pki.Revocations) pki.Revocation {
	return p.takeOver(r, func(l *link) bool {
		if hasAccess(l) {
			return true
		}
		// A vouch also exempts the members that it reinstates, unless this very record evicts them.
		return p.req.Vouch && p.allows(after, l) && !evicts(r, l)
	})
}

// addCopy adds a record with the date of its original, because it makes no new decision. Allow-list entries of the form
// ID@TIME thus stay valid, and a newer version of the original is still reported as undone.
func (p *planner) addCopy(r, original pki.Revocation) {
	p.addDated(r, time.UnixMilli(min(allow.SignedAt(original), p.Now.UnixMilli())))
}

// openBranches names the opened links below an evicted member that can have descendants.
func (p *planner) openBranches(evicted pki.ID, opened func(*link) bool) (names []string) {
	for _, l := range p.links {
		if _, below := l.Chain.Place(evicted); below && l.Chain.MayNominate() && opened(l) {
			names = append(names, p.linkLabel(l))
		}
	}
	if slices.ContainsFunc(p.Revocations, func(r pki.Revocation) bool { return len(p.unknownPins(r.Kept)) > 0 }) {
		names = append(names, "kept members that no one knows")
	}
	return names
}

// appliesBelow reports whether s may decide on a known chain that continues from an opened link, or on an unknown one.
func (p *planner) appliesBelow(s records.SignedRevocation, opened func(*link) bool) bool {
	links := p.bySubject[subjectOf(s.Revocation)]
	if len(links) == 0 {
		return true
	}
	return slices.ContainsFunc(links, func(l *link) bool {
		signer := l.ancestor(s.Signer)
		if signer == nil {
			return false
		}
		// Look for an opened link between the subject and the signer of s.
		for above := l.parent; above != signer; above = above.parent {
			if opened(above) {
				return true
			}
		}
		return false
	})
}

// isCovered reports whether s decides nothing, because a higher signer evicts the same subject, and either evicts or
// vouches for every member that s evicts.
func (n *Network) isCovered(s records.SignedRevocation) bool {
	signer := n.byChain[s.Chain.Hash()]
	return signer != nil && slices.ContainsFunc(n.about[subjectOf(s.Revocation)], func(higher records.SignedRevocation) bool {
		return higher.Out && n.hasAuthority(higher.Signer, signer) && !n.keepsEvicted(higher.Revocation, s.Revocation)
	})
}

// keepsEvicted reports whether r merely keeps a chain that the other record, which has the same subject, evicts.
func (n *Network) keepsEvicted(r, other pki.Revocation) bool {
	if !r.Confined {
		return false
	}
	return slices.ContainsFunc(r.Kept[r.Vouched:], func(pin pki.ChainPin) bool {
		l := n.byPin[pin]
		if l == nil {
			return !slices.Contains(other.Kept, pin)
		}
		return evicts(other, l)
	})
}
