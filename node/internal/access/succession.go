package access

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file checks that a network can go on replacing its machines.

// Thresholds for the warnings about pki.MaxKept and pki.MaxDepth.
const (
	manyBranches = 200
	longChain    = 12
)

const addRoot = "add a new root on another machine with g2g join --founder-key FILE --at HOST:PORT"

// A LimitWarning reports that the network nears a limit, or has lost a removal. Only an operator can fix either.
type LimitWarning struct {
	Check   string // the name under which g2g doctor lists it
	Message string
	Advice  string
}

// LimitWarnings returns the warnings for the member with the given ID.
func (n *Network) LimitWarnings(self pki.ID) (warnings []LimitWarning) {
	if u, _ := n.revocationUsage(); u.isHigh() {
		warnings = append(warnings, LimitWarning{"rulings", u.String(), n.howToFree(u)})
	}
	if u := n.grantUsage(n.Granted, true); u.isHigh() {
		warnings = append(warnings, LimitWarning{"roles", u.String(), n.howToFree(u)})
	}

	// The founder key has authority over every branch, so its planner counts all that a retirement would have to keep.
	founder := &planner{Network: n, signer: n.Founder}
	for _, l := range n.sponsors(n.with()) {
		if count := len(founder.branches(subject{node: l.id}, hasAccess, false)); count >= manyBranches {
			warnings = append(warnings, LimitWarning{
				"admission", fmt.Sprintf("%s has admitted or taken over %d members; to retire it, g2g evict --keep-others can keep at most %d",
					n.label(l.id), count, pki.MaxKept),
				"run g2g nominate on another member or with --standing, and evict the machines that are gone",
			})
		}
	}

	running := lists.Filter(n.sponsors(n.with()), func(l *link) bool { return l.Running })
	if lack := lackOfSponsors(running, n.Granted); lack != "" {
		warnings = append(warnings, LimitWarning{"admission", "no running member " + lack, "start or reconnect one that does, or " + addRoot})
	} else if l := n.current(self); l != nil && l.Chain.Depth() >= longChain {
		warnings = append(warnings, LimitWarning{
			"admission", fmt.Sprintf("this node's admission chain has %d links; the limit is %d", l.Chain.Depth(), pki.MaxDepth),
			"run g2g nominate on a member with a shorter chain, or " + addRoot,
		})
	}
	return warnings
}

// sponsors returns the members that can admit others under the given records.
func (n *Network) sponsors(set *pki.Revocations) []*link {
	return lists.Filter(n.links, func(l *link) bool { return l.Chain.MayNominate() && n.isCurrent(l) && n.allows(set, l) })
}

// lackOfSponsors says what none of the sponsors offers, as a clause that follows "no running member". It returns "" if
// the sponsors suffice.
func lackOfSponsors(sponsors []*link, grants *records.GrantSet) string {
	switch {
	case len(sponsors) == 0:
		return "has the right to issue tokens"
	case !grants.IsEmpty() && !slices.ContainsFunc(sponsors, func(l *link) bool { return !grants.Of(l.Chain).MayGrant.IsZero() }):
		return "has the right to issue tokens with roles"
	case !slices.ContainsFunc(sponsors, func(l *link) bool { return l.Chain.Depth() < longChain }):
		return fmt.Sprintf("that can issue tokens has an admission chain of fewer than %d links (the limit is %d)", longChain, pki.MaxDepth)
	}
	return ""
}

// warnOfLastSponsor warns if the plan evicts a sponsor, and the remaining running sponsors cannot take its place.
func (p *planner) warnOfLastSponsor() {
	remaining := p.sponsors(p.after())
	lack := lackOfSponsors(lists.Filter(remaining, func(l *link) bool { return l.Running }), p.rolesAfter())
	if lack != "" && len(remaining) < len(p.sponsors(p.with())) {
		p.warn("after this, no running member %s; to admit more machines, %s", lack, addRoot)
	}
}

// warnOfOtherRoots warns if the evicted member could join again in a branch that the signer's root does not cover.
func (p *planner) warnOfOtherRoots() {
	own, after := p.current(p.signer.ID()), p.after()
	if own == nil || p.req.Vouch || p.req.Peer.IsZero() {
		return
	}
	outside := func(c pki.Chain) bool { return c.IsZero() || c.Member(0) != own.Chain.Member(0) }
	var issuers []string
	for _, l := range lists.Filter(p.sponsors(after), func(l *link) bool { return outside(l.Chain) }) {
		issuers = append(issuers, p.label(l.id))
	}
	for _, t := range p.openTokens() {
		if name := p.label(t.issuer.ID()); outside(p.chainOf(t.issuer)) && p.admits(after, t) && !slices.Contains(issuers, name) {
			issuers = append(issuers, name)
		}
	}
	if len(issuers) > 0 {
		p.warn("this eviction covers only this node's branch, so %s could join again with a token from %s; "+
			"to cover every branch, pass --founder-key FILE", p.Name, listFirst(issuers))
	}
}

// An openToken is a token that has not expired, been used up or been revoked by its issuer.
type openToken struct {
	id       pki.TokenID
	issuer   pki.Key
	label    string
	standing bool
}

// openTokens returns the open tokens, starting with the standing ones.
func (n *Network) openTokens() (open []openToken) {
	for _, s := range n.Existing {
		if s.Mode != 0 && !s.Out && n.Now.Unix() < s.Joins {
			open = append(open, openToken{s.Token, s.Signer, s.Name, true})
		}
	}
	for _, t := range n.Nominations {
		if t.RevokedAt == 0 && t.Used < t.Uses && n.Now.Unix() < t.NotAfter {
			open = append(open, openToken{t.TokenID(), t.Nominator, t.Label, false})
		}
	}
	return open
}

// admits reports whether nodes can join with a token under the given records.
func (n *Network) admits(set *pki.Revocations, t openToken) bool {
	if l := lists.Find(n.bySubject[subject{token: t.id}], func(l *link) bool { return l.standing }); l != nil {
		return n.allows(set, l)
	}
	issuer := n.current(t.issuer.ID())
	return !n.isRevoked(subject{token: t.id}) && (issuer == nil || n.allows(set, issuer))
}

// warnOfEndedTokens names the tokens that stop working because the plan evicts their issuers.
func (p *planner) warnOfEndedTokens() {
	before, after := p.with(), p.after()
	var names []string
	for _, t := range p.openTokens() {
		if t.id != p.Token && p.admits(before, t) && !p.admits(after, t) {
			kind := map[bool]string{true: "standing token", false: "token"}[t.standing]
			names = append(names, fmt.Sprintf("%s %s (%s)", kind, t.id, cmp.Or(t.label, "no label")))
		}
	}
	if len(names) > 0 {
		p.warn("these stop working, so replace those that you need with g2g nominate on another member: %s", listFirst(names))
	}
}
