package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
)

// maxCarried limits the records of evicted members that one plan signs again.
const maxCarried = 256

// takeOver returns a copy of another signer's record whose kept list exempts the known members for which spare is true,
// and the unknown members that the original exempts. A plain copy could affect other members, because the new signer
// has authority over more chains and overrides the records of its descendants.
func (p *planner) takeOver(r pki.Ruling, spare func(*link) bool) pki.Ruling {
	r.Until = 0
	return p.exempt(r, append(p.unknownPins(r.Kept), pinsOf(p.branches(subjectOf(r), spare, true))...))
}

// carryOver adds the revocation records of an evicted member to the plan, to be signed again. An evicted signer's
// records are void, so keeping or reinstating its descendants would otherwise restore the nodes and tokens that it
// evicted. A link is opened if the plan keeps or reinstates it. Only the records that pass the filter and may apply
// below an opened link are added.
func (p *planner) carryOver(evicted pki.ID, filter func(rulings.Sealed) bool, opened func(*link) bool) error {
	after := p.after()
	openNames := p.openBranches(evicted, opened)
	// A member that signed many records must remain possible to retire. Those about unknown subjects can be left
	// out if no branch stays open that could contain the subjects.
	skipUnknown := (len(openNames) == 0 || p.req.Force) &&
		lists.Count(p.Existing, func(s rulings.Sealed) bool { return s.Sealer.ID() == evicted }) > maxCarried
	if skipUnknown && len(openNames) > 0 {
		p.warn("this drops the records of %s about IDs and tokens that no member knows; any that joined through these regain access: %s",
			p.label(evicted), listFirst(openNames))
	}
	var names []string
	for _, s := range p.Existing {
		if skipUnknown && len(p.bySubject[subjectOf(s.Ruling)]) == 0 {
			continue
		}
		evictsAnother := s.Out && s.Sealer.ID() == evicted && s.Node != evicted
		if !evictsAnother || !filter(s) || !p.appliesBelow(s, opened) {
			continue
		}
		if slices.ContainsFunc(p.Rulings, func(r pki.Ruling) bool { return subjectOf(r) == subjectOf(s.Ruling) }) {
			continue // add would replace the record that the plan already has about this subject
		}
		if len(p.Rulings) > maxCarried {
			return fmt.Errorf("more than %d revocation records of %s would have to be signed again, because they may apply below %s; "+
				"retire or revoke those first, or evict with --force to drop the records about IDs that no member knows",
				maxCarried, p.label(evicted), listFirst(openNames))
		}
		thisRecordOnly := pki.NewRulings([]pki.Ruling{s.Ruling})
		p.add(p.takeOver(s.Ruling, func(l *link) bool {
			if hasAccess(l) {
				return true
			}
			// A vouch also exempts the members that it reinstates, unless this very record evicts them.
			return p.req.Vouch && p.allows(after, l) && p.allows(thisRecordOnly, l)
		}))
		names = append(names, p.subjectLabel(s.Ruling))
	}
	if len(names) > 0 {
		p.warn("what %s evicted or revoked stays so: %s", p.label(evicted), strings.Join(names, ", "))
	}
	return nil
}

// openBranches names the opened links below an evicted member that can have descendants.
func (p *planner) openBranches(evicted pki.ID, opened func(*link) bool) (names []string) {
	for _, l := range p.links {
		if _, below := l.Chain.Place(evicted); below && l.Chain.MayNominate() && opened(l) {
			name := p.label(l.id)
			if l.standing {
				name = "token " + l.token.String()
			}
			names = append(names, name)
		}
	}
	if slices.ContainsFunc(p.Rulings, func(r pki.Ruling) bool { return len(p.unknownPins(r.Kept)) > 0 }) {
		names = append(names, "kept members that no one knows")
	}
	return names
}

// appliesBelow reports whether s may decide on a chain that continues from an opened link.
func (p *planner) appliesBelow(s rulings.Sealed, opened func(*link) bool) bool {
	links := p.bySubject[subjectOf(s.Ruling)]
	if len(links) == 0 { // an unknown subject could be anywhere, so s matters unless the plan's signer evicts it too
		return !p.held(p.signer, subjectOf(s.Ruling)).Out
	}
	return slices.ContainsFunc(links, func(l *link) bool {
		signer := l.ancestor(s.Sealer)
		if signer == nil || p.overridden(s.Ruling, signer) || p.held(p.signer, subjectOf(s.Ruling)).Out {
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

// overridden reports whether an authority over the signer of r has a record that evicts the same subject.
func (n *Network) overridden(r pki.Ruling, signer *link) bool {
	return slices.ContainsFunc(n.about[subjectOf(r)], func(s rulings.Sealed) bool {
		return s.Out && n.hasAuthority(s.Sealer, signer)
	})
}
