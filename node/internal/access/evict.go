package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// evictNode plans the eviction of a member. It succeeds only if none of the member's known chains
// grants access afterward.
func (p *planner) evictNode() error {
	id := p.req.Peer
	links := p.bySubject[subject{node: id}]
	p.Name = p.label(id)
	switch {
	case len(links) == 0 && p.signer == p.Founder:
		p.warn("no member has a record of %s; check that the ID is correct", p.Name)
	case len(links) == 0 && p.req.Force:
		p.warn("no member has a record of %s; the eviction takes effect only if it joined through this node", p.Name)
	case len(links) == 0:
		return Refusal(fmt.Sprintf("evict: cannot prove that %s joined through this node, because no member that "+
			"answered has a record of it; run this on the node that admitted it, pass --founder-key FILE, "+
			"or pass --force to record the eviction anyway", p.Name))
	case !slices.ContainsFunc(links, func(l *link) bool { return p.hasAuthority(p.signer, l) }):
		return fmt.Errorf("evict: %s %w%s", p.Name, ErrNotAbove, p.whereToRun(links...))
	}
	// The member could join again with its standing token, so the plan reports a token that is still valid.
	if l := p.current(id); l != nil && l.viaStandingToken() && hasAccess(l.parent) {
		p.Token = l.token
	}
	if err := p.revoke(pki.Revocation{Node: id, Name: p.name(id)}); err != nil {
		return err
	}
	return p.checkAccessEnds("evict", links)
}

// evictToken plans the eviction or revocation of a token.
func (p *planner) evictToken() error {
	id, err := p.findToken(p.req)
	if err != nil {
		return err
	}
	p.Name, p.Token = id.String(), id
	r, err := p.describeToken(id)
	if err != nil {
		return err
	}
	if err := p.revoke(r); err != nil {
		return err
	}
	links := p.bySubject[subject{token: id}]
	if p.req.KeepOthers { // members stay, but a standing token must admit no more
		return p.checkAccessEnds("revoke token "+p.Name, slices.DeleteFunc(slices.Clone(links), func(l *link) bool { return !l.standing }))
	}
	var all []*link
	for _, l := range links {
		all = slices.AppendSeq(all, l.subtree())
	}
	return p.checkAccessEnds("evict token "+p.Name, all)
}

// checkAccessEnds returns an error if one of the links still grants access after the plan.
func (p *planner) checkAccessEnds(operation string, links []*link) error {
	after := p.after()
	for _, l := range links {
		if !p.allows(after, l) {
			continue
		}
		if !p.hasAuthority(p.signer, l) {
			return Refusal(fmt.Sprintf("%s: %s has also joined through %s%s",
				operation, p.label(l.id), p.label(l.Chain.Nominator()), p.whereToRun(links...)))
		}
		return Refusal(fmt.Sprintf("%s: an ancestor of this node or the founder key has vouched for %s%s",
			operation, p.label(l.id), p.whereToRun(cmp.Or(l.ancestor(p.signer), l))))
	}
	return nil
}

// findToken returns the only known token that matches the request.
func (n *Network) findToken(req Request) (pki.TokenID, error) {
	var found []pki.TokenID
	consider := func(id pki.TokenID, standing bool) {
		if req.Token != "" && !id.IsZero() && (standing || !req.Standing) && strings.HasPrefix(id.String(), req.Token) &&
			!slices.Contains(found, id) {
			found = append(found, id)
		}
	}
	for _, nomination := range n.Nominations {
		consider(nomination.TokenID(), false)
	}
	for _, s := range n.Existing {
		consider(s.Token, s.Mode != 0)
	}
	for _, l := range n.links {
		consider(l.token, l.standing)
	}
	if len(found) != 1 {
		return pki.TokenID{}, fmt.Errorf("token %.32q: %w", req.Token, records.NoTokenMatch(len(found)))
	}
	return found[0], nil
}

// describeToken returns the starting point for a revocation record about a token: the signer's own record, or else a
// record that the signer can trust, or else one with only the token's ID. It fails unless the signer has authority over
// the token.
func (p *planner) describeToken(id pki.TokenID) (pki.Revocation, error) {
	var statements []records.SignedRevocation
	for _, n := range p.Nominations {
		if n.TokenID() == id {
			statements = append(statements, records.SignedRevocation{Revocation: pki.Revocation{Signer: n.Nominator, Token: id, Name: n.Label}})
		}
	}
	statements = append(statements, p.about[subject{token: id}]...)

	trustedIndex := slices.IndexFunc(statements, func(s records.SignedRevocation) bool {
		if p.signer == p.Founder || s.Signer == p.signer {
			return true
		}
		issuer := p.current(s.Signer.ID())
		return issuer != nil && p.hasAuthority(p.signer, issuer)
	})

	// A chain proves who issued the token. Any member could sign a record about it.
	links := p.bySubject[subject{token: id}]
	where := "; pass --founder-key FILE"
	authorized := trustedIndex >= 0
	if len(links) > 0 {
		authorized = slices.ContainsFunc(links, func(l *link) bool { return p.hasAuthority(p.signer, l) })
		where = p.whereToRun(links[0])
	} else if issuer := p.current(statements[len(statements)-1].Signer.ID()); issuer != nil {
		// The placeholder link stands for a member of the token, so that the issuer itself is named too.
		where = p.whereToRun(&link{parent: issuer})
	}

	switch own := p.held(p.signer, subject{token: id}); {
	case !authorized:
		return pki.Revocation{}, fmt.Errorf("evict token %s: the token's issuer %w%s", id, ErrNotAbove, where)
	case own.Version != 0:
		return own, nil
	case trustedIndex < 0:
		return pki.Revocation{Token: id}, nil
	}

	r := statements[trustedIndex].Revocation
	r.Until = 0 // another member must not decide when this record is discarded
	return r, nil
}

// revoke adds the record that evicts the subject of r.
func (p *planner) revoke(r pki.Revocation) error {
	held := p.held(p.signer, subjectOf(r))
	r.Out = true
	r.Reason = p.req.Reason
	r = p.exempt(r, nil, nil) // clears the kept list of the record that r was copied from
	if held.Out {
		r.Reason = cmp.Or(r.Reason, held.Reason) // repeating an eviction keeps its reason
	}

	if p.req.KeepOthers {
		pins, err := p.chooseKept(r, held.Kept)
		if err != nil {
			return err
		}
		vouches := p.inheritVouches(held)
		if p.req.Reinstate {
			vouches = append(vouches, pinsOf(lists.Filter(p.links, func(l *link) bool { return !hasAccess(l) }))...)
		}
		r = p.exempt(r, pins, vouches)
		if held.Out && !r.Node.IsZero() && !p.req.Reinstate {
			p.warn("%s is already evicted; to restore the members that were evicted with it, add --reinstate", p.Name)
		}
	}

	p.add(r)
	if p.req.Reinstate {
		p.warnOfCopies()
	}

	if len(r.Kept) == 0 || r.Node.IsZero() || p.req.Reinstate {
		return nil
	}

	// Kept descendants must not restore what the evicted member itself has evicted, so its records are signed again.
	after := p.after()
	inEffect := func(s records.SignedRevocation) bool {
		return !s.Chain.IsZero() && hasAccess(p.byChain[s.Chain.Hash()])
	}
	err := p.carryOver(r.Node, inEffect, func(l *link) bool { return p.allows(after, l) })
	p.moveToEnd(p.planned(subjectOf(r))) // so that no peer applies it before the carried records
	return err
}
