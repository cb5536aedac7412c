package access

import (
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// This file copies the evictions that deny no known chain below a kept member, so that their IDs cannot join there.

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
