package access

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// historyWith returns the eviction history that allow lists consult, once the given records have been added.
func (n *Network) historyWith(added ...pki.Revocation) *allow.History {
	return n.historyOf(n.allRecords(added))
}

// historyOf returns the eviction history for the given records. It holds only members with several chains, because no
// other member can have joined again.
func (n *Network) historyOf(records []pki.Revocation) *allow.History {
	h := allow.NewHistory(records)
	for _, l := range n.links {
		if l.Used() && len(n.bySubject[subject{node: l.id}]) > 1 {
			h.Add(l.Chain)
		}
	}
	return h
}

// refused reports whether allow lists refuse the member of l, because it has evaded an eviction.
func refused(h *allow.History, l *link) bool { return h.EvictedAt(l.id, l.Chain) != 0 }

// refusalEnds reports whether allow lists refuse the member of l before a change, but not after it.
func refusalEnds(before, after *allow.History, l *link) bool {
	return refused(before, l) && !refused(after, l)
}

// keepRefusals adds a record about each rejoined member that allow lists would otherwise stop refusing.
// That happens when the record about its former ancestor or token is signed again, because the member
// then seems to have moved before the eviction. The new record exempts the chains that are valid.
func (p *planner) keepRefusals() error {
	after, history := p.after(), p.historyWith(p.Revocations...)
	planned := slices.Clone(p.Revocations)
	for _, l := range p.links {
		if !refusalEnds(p.history, history, l) || !p.allows(after, l) {
			continue
		}
		staysEvicted := func(old pki.Chain) bool { return !p.allows(after, p.byChain[old.Hash()]) }
		if !slices.ContainsFunc(p.history.Evaded(l.Chain), staysEvicted) {
			continue
		}
		if len(p.Revocations) > maxCarried {
			return fmt.Errorf("more than %d evicted members have joined again and would regain access; evict them first", maxCarried)
		}
		r := p.takeOver(pki.Revocation{Node: l.id, Out: true, Name: p.name(l.id)}, func(l *link) bool { return p.allows(after, l) })
		// The record is dated like the original eviction, so that allow-list entries of the form ID@TIME stay valid.
		p.addDated(r, time.UnixMilli(p.history.EvictedAt(l.id, l.Chain)))
	}
	p.moveToEnd(planned...) // so that no peer applies them before the added records
	return nil
}

// warnOfLists names the members whose standing in allow lists differs from what their action suggests.
func (p *planner) warnOfLists() {
	after, history := p.after(), p.historyWith(p.Revocations...)
	var refusedNames, noLongerRefused []string
	for _, l := range p.links {
		if !p.isCurrent(l) || !p.allows(after, l) {
			continue
		}

		evictedAt := history.EvictedAt(l.id, l.Chain)
		newlyRefused := evictedAt > p.history.EvictedAt(l.id, l.Chain)
		returnsRefused := evictedAt != 0 && !hasAccess(l)
		if newlyRefused || returnsRefused {
			refusedNames = append(refusedNames, p.label(l.id))
		}

		// The target may have evicted a member outside its own branch. That record ends with the target.
		targetsRecord := p.held(p.keyOf(p.req.Peer), subject{node: l.id})
		if targetsRecord.Out && p.req.KeepOthers && l.ancestor(targetsRecord.Signer) == nil && !refused(history, l) {
			noLongerRefused = append(noLongerRefused, p.label(l.id))
		}
	}

	if len(refusedNames) > 0 {
		p.warn("these are members, but allow lists that name them refuse them until you allow them again, "+
			"because an earlier admission of theirs is evicted: %s", strings.Join(refusedNames, ", "))
	}
	if len(noLongerRefused) > 0 {
		p.warn("the allow lists of the kept members no longer refuse these, which %s evicted although they are not known "+
			"to have joined through it: %s", p.Name, strings.Join(noLongerRefused, ", "))
	}
}

// keyOf returns the key of a known member, or the zero key.
func (n *Network) keyOf(id pki.ID) pki.Key {
	if l := n.current(id); l != nil {
		return l.Chain.Subject()
	}
	return pki.Key{}
}
