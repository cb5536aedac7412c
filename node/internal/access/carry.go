package access

import (
	"cmp"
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

// The rest of this file copies the evictions that deny no known chain below a kept member, so that their IDs cannot join there.

// copyFraction is the share of the table up to which a signer adds optional copies. Those of the founder key are never
// freed, so they would otherwise fill the table over generations of roots.
const copyFraction = 1.0 / 4

// keepsIDOut reports whether r evicts an ID that is to stay out of the opened branches too. That requires a chain over
// which its signer had authority, because a copy would give force to any other record. An ID that has joined again
// elsewhere is left out.
func (p *planner) keepsIDOut(r pki.Revocation) bool {
	links := p.bySubject[subject{node: r.Node}]
	evicted := slices.ContainsFunc(links, func(l *link) bool { return evicts(r, l) })
	return evicted && !slices.ContainsFunc(links, hasAccess)
}

// checkCapacityWithCopies adds the copies of carryByID and checks the capacity of the tables. The copies are optional,
// so it leaves them out if the plan fits only without them.
func (p *planner) checkCapacityWithCopies() error {
	if len(p.byID) == 0 {
		return p.checkCapacity()
	}
	revocationsBefore, warningsBefore := slices.Clone(p.Revocations), slices.Clone(p.Warnings)
	p.carryByID(p.spaceForCopies())
	if p.checkCapacity() == nil {
		return nil
	}
	p.Revocations, p.Warnings = revocationsBefore, warningsBefore
	p.carryByID(0)
	return p.checkCapacity()
}

// carryByID copies the evictions of IDs that have no chain below an opened link, but could join there later. No
// present access depends on them, so the plan takes as many as fit into space, the newest first, and names the others.
func (p *planner) carryByID(space float64) {
	needed := slices.Clone(p.Revocations)
	after := p.after()

	var copied, omitted []string
	for _, original := range p.byID {
		if slices.ContainsFunc(p.Revocations, func(r pki.Revocation) bool { return r.Node == original.Node }) {
			continue // the plan has decided on this ID
		}

		if len(p.Revocations) <= maxCarried && space >= 1 {
			r := p.copyOf(original, after)
			size := slots(p.asSigned([]pki.Revocation{r}))
			if size <= space && r.Check() == nil {
				space -= size
				p.addCopy(r, original)
				copied = append(copied, p.label(r.Node))
				continue
			}
		}
		omitted = append(omitted, fmt.Sprintf("%s (%s)", p.label(original.Node), original.Node.Short()))
	}
	p.moveToEnd(needed...) // so that no peer applies them before the copies

	if len(copied) > 0 {
		p.warn("these stay evicted, also if they try to join through a kept member or token: %s", listFirst(copied))
	}
	if len(omitted) > 0 {
		p.warn("there is no space to sign these evictions again, so their IDs can join through a kept member or token; "+
			"evict those that matter again: %s", lists.JoinFirst(omitted, maxCarried))
	}
}

// spaceForCopies returns how many records carryByID may add. The table must stay below its warning, and the signer
// within copyFraction.
func (p *planner) spaceForCopies() float64 {
	usage, _ := p.revocationUsage(p.Revocations...)
	belowWarning := warnFraction*usage.limit - usage.used - 1
	return min(belowWarning, copyFraction*usage.limit-float64(usage.bySigner[p.signer]))
}

// warnOfCopies names the members that a reinstating retirement leaves out, because an earlier retirement has copied
// the target's evictions of them.
func (p *planner) warnOfCopies() {
	var names []string
	for _, s := range p.Existing {
		own := p.planned(subjectOf(s.Revocation))
		if s.Out && s.Signer.ID() == p.req.Peer && own.Out && own.Version == s.Version {
			names = append(names, p.subjectLabel(s.Revocation))
		}
	}
	if len(names) > 0 {
		p.warn("an earlier --keep-others has signed the evictions of these again, so they stay out until you run g2g vouch for each: %s",
			listFirst(names))
	}
}
