package access

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// keptWhenCrowded is how many members a revocation keeps if it cannot keep all, unless more are
// running. It leaves space in the record to vouch for members that were dropped.
const keptWhenCrowded = 192

// branches returns the links that a record about s must exempt so that no member below s for which keep is true loses
// access. Each is the first such link on its path down from s, so exempting it gives nobody else access. The subject's
// own link is a candidate only with includeSubject, and never if it admits a standing token.
func (p *planner) branches(s subject, keep func(*link) bool, includeSubject bool) (found []*link) {
	var descend func(l *link, eligible bool)
	descend = func(l *link, eligible bool) {
		if eligible && keep(l) {
			found = append(found, l)
			return
		}
		for _, child := range l.children {
			descend(child, true)
		}
	}
	for _, l := range p.bySubject[s] {
		if p.hasAuthority(p.signer, l) {
			descend(l, !l.standing && includeSubject)
		}
	}
	return found
}

// hasAccess reports whether the chain of l is valid now, before any plan.
func hasAccess(l *link) bool { return l.denied == nil }

// unknownPins returns the pins that match no known chain. Their members may be absent, so a new
// version of a record retains them.
func (n *Network) unknownPins(pins []pki.ChainPin) []pki.ChainPin {
	return lists.Filter(pins, func(pin pki.ChainPin) bool { return n.byPin[pin] == nil })
}

func pinsOf(links []*link) []pki.ChainPin {
	return lists.Map(links, func(l *link) pki.ChainPin { return l.Chain.Pin() })
}

// isStanding reports whether r is about a standing token. Only the records of such tokens state a mode.
func (n *Network) isStanding(r pki.Revocation) bool {
	return r.Mode != 0 || slices.ContainsFunc(n.bySubject[subjectOf(r)], func(l *link) bool { return l.standing })
}

// exempt returns r with the given kept list, in which the pins that are also in vouches override other signers. Kept
// members of a standing token retain their expiry, unless r comes from an earlier version of g2g and has already made
// them permanent.
func (p *planner) exempt(r pki.Revocation, pins, vouches []pki.ChainPin) pki.Revocation {
	switch {
	case len(pins) == 0:
		r.KeepsExpiry = false
	case !r.KeepsExpiry:
		r.KeepsExpiry = len(r.Kept) == 0 && p.isStanding(r) // r.Kept is still the previous list
	}
	vouched := lists.Filter(pins, func(pin pki.ChainPin) bool { return slices.Contains(vouches, pin) })
	merelyKept := lists.Filter(pins, func(pin pki.ChainPin) bool { return !slices.Contains(vouches, pin) })
	r.Kept = slices.Concat(vouched, merelyKept)
	r.Confined = len(pins) > 0
	r.Vouched = len(vouched)
	if len(pins) > 0 {
		r.Until = 0
	}
	// If there is no other signer to override, the marker of Confined can give up its place to one more member.
	if len(pins) == p.maxKept(r) && !p.outranksAnother(r) {
		r.Confined = false
		r.Vouched = 0
	}
	return r
}

// maxKept returns how many chains a record about the subject of r can exempt.
func (p *planner) maxKept(r pki.Revocation) int {
	limit := pki.MaxKept
	if p.isStanding(r) {
		limit-- // for the marker of KeepsExpiry
	}
	if p.outranksAnother(r) {
		limit-- // for the marker of Confined
	}
	return limit
}

// outranksAnother reports whether a descendant of the plan's signer could evict the subject of r too. None can if the
// signer has itself admitted the member or issued the token.
func (p *planner) outranksAnother(r pki.Revocation) bool {
	links := p.bySubject[subjectOf(r)]
	return len(links) == 0 || slices.ContainsFunc(links, func(l *link) bool {
		return p.hasAuthority(p.signer, l) && l.Chain.Nominator() != p.signer.ID()
	})
}

// chooseKept returns the kept list for the eviction r. The argument previous is the kept list of the record that r
// replaces. It fails if more members are to be kept than a record can hold.
func (p *planner) chooseKept(r pki.Revocation, previous []pki.ChainPin) ([]pki.ChainPin, error) {
	eligible := hasAccess
	if p.req.Reinstate {
		// Verify the members as if the target had evicted nobody, and the signer had not evicted the target before.
		set := p.without(func(other pki.Revocation) bool {
			byTarget := other.Signer.ID() == r.Node
			earlierVersion := other.Signer == p.signer && subjectOf(other) == subjectOf(r)
			return byTarget || earlierVersion
		})
		eligible = func(l *link) bool { return p.allows(set, l) }
	}
	kept := p.branches(subjectOf(r), eligible, r.Node.IsZero())

	// A branch is as recent as its most recently seen member. The oldest sort last, where they are dropped first.
	lastSeen := map[*link]int64{}
	for _, branch := range kept {
		for l := range branch.subtree() {
			if eligible(l) {
				lastSeen[branch] = max(lastSeen[branch], l.recency())
			}
		}
	}
	slices.SortStableFunc(kept, func(a, b *link) int { return cmp.Compare(lastSeen[b], lastSeen[a]) })

	pins := p.unknownPins(previous)
	if within := p.req.SeenWithin; within != nil {
		pins = nil
		kept = slices.DeleteFunc(kept, func(l *link) bool { return lastSeen[l] <= p.Now.Add(-*within).UnixMilli() })
	}

	limit := p.maxKept(r)
	if total := len(pins) + len(kept); total > limit && p.req.DropAbsent && p.isStanding(r) {
		// Drop the branches that have been absent longest, but never one with a running member.
		for len(kept) > 0 && len(pins)+len(kept) > keptWhenCrowded && lastSeen[kept[len(kept)-1]] != running {
			kept = kept[:len(kept)-1]
		}
		p.warn("a revocation cannot keep more than %d members, so the %d that have been absent longest lose access; "+
			"use g2g vouch to reinstate any that you still need", limit, total-len(pins)-len(kept))
	}

	if total := len(pins) + len(kept); total > limit {
		advice := fmt.Sprintf("evict %d of them first, and have those join again through another member, with new data directories", total-limit)
		if p.isStanding(r) {
			advice = "move the members that you want to keep to a new token and evict the rest"
		}
		return nil, fmt.Errorf("too many members to keep: %d (limit %d); leave out absent members with --seen-within, or %s", total, limit, advice)
	}

	for _, l := range kept {
		if l.standing {
			p.warn("standing token %s remains valid and can admit more nodes, because kept members joined with it", l.token)
		}
	}
	return append(pins, pinsOf(kept)...), nil
}
