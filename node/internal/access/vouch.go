package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// vouch plans the records that restore a member's access. It withdraws the signer's own eviction of
// the member, and exempts the member from every other record that applies to it.
func (p *planner) vouch() error {
	id := p.req.Peer
	l := p.current(id)
	own := p.held(p.signer, subject{node: id})
	p.Name = cmp.Or(p.name(id), own.Name, id.Short())
	if own.Out && (l == nil || !slices.Contains(own.Kept, l.Chain.Pin())) {
		own.Out, own.Joins = false, 0
		p.add(p.exempt(own, nil, nil))
	}

	switch {
	case l == nil && len(p.Revocations) == 0:
		return fmt.Errorf("vouch: the admission chain of %s is %w; "+
			"run this on the node that evicted it, or try again while it is running", p.Name, ErrNoPeer)
	case l == nil:
		p.warn("no member has a record of %s, so another revocation record may still apply to it", p.Name)
		return nil
	}

	if err := p.reinstate(l); err != nil {
		return err
	}
	p.confirmOlderKeep(l)
	p.acceptUndone(l)

	// Allow lists refuse a member while one of its earlier chains is evicted, so reinstate those chains too.
	for _, old := range p.historyWith(p.Revocations...).Evaded(l.Chain) {
		planned := slices.Clone(p.Revocations)
		if err := p.reinstate(p.byChain[old.Hash()]); err != nil {
			p.Revocations = planned // undo what reinstate added before it failed
			if len(planned) == 0 {
				return err
			}
			p.warn("an earlier eviction of %s stands, so only the lists that have allowed it again accept it (%v)", p.Name, err)
		}
	}

	p.discardUnseen(l)
	return nil
}

// discardUnseen makes the plan discard the records that the reinstated member signed while it was
// evicted and that this node has not seen, because the plan cannot list their effects.
//
// An evicted node cannot deliver what it signs, so the vouch states a period instead of naming the records. This
// protects against an honest node that was cut off. A malicious one can sign the same records after the vouch.
func (p *planner) discardUnseen(l *link) {
	eviction, evicted := errors.AsType[*pki.Eviction](l.denied)
	if !evicted {
		return
	}
	if len(l.children) == 0 && p.rolesAfter().Of(l.Chain).MayGrant.IsZero() {
		return // it has no known descendants and may grant no roles
	}
	own := p.planned(subject{node: l.id})
	if own.Out || !p.hasAuthority(p.signer, l) { // an eviction that merely exempts the member cannot state a period
		return
	}
	// The period starts at the eviction, but after every record of the member that this node has seen.
	discardFrom := signedAt(eviction.Revocation)
	for _, s := range p.Existing {
		if s.Signer.ID() == l.id {
			discardFrom = max(discardFrom, signedAt(s.Revocation)+1)
		}
	}
	p.add(pki.Revocation{Node: l.id, Name: cmp.Or(own.Name, p.name(l.id)), Reason: own.Reason, Joins: discardFrom})
}

// warnOfUnseen names the reinstated members that may have signed records while they were evicted, if the plan does not
// discard those records.
func (p *planner) warnOfUnseen() {
	after := p.after()
	var names []string
	for _, l := range p.links {
		discards := func(r pki.Revocation) bool { return r.Node == l.id && r.Joins != 0 }
		if !hasAccess(l) && !l.standing && len(l.children) > 0 && p.allows(after, l) && !slices.ContainsFunc(p.Revocations, discards) {
			names = append(names, p.label(l.id))
		}
	}
	if len(names) > 0 {
		p.warn("anything that %s evicted or vouched for while evicted takes effect now, and cannot be listed; "+
			"check g2g peers --evicted after that", strings.Join(names, ", "))
	}
}

// reinstate adds the records that make the chain of l valid.
func (p *planner) reinstate(l *link) error {
	for range 2*pki.MaxDepth + 1 { // each link can have a record about its node and one about its token
		after := p.after()
		_, err := p.verify(after, l)
		eviction, evicted := errors.AsType[*pki.Eviction](err)
		if !evicted {
			return p.protectBelow(l)
		}
		if eviction.Ended != 0 {
			return Refusal(fmt.Sprintf("vouch: %s: %v; restart it with a newer standing token", p.Name, eviction))
		}
		if err := p.override(eviction.Revocation, l, after); err != nil {
			return err
		}
	}
	return errors.New("vouch: too many revocation records apply to this member")
}

// override adds to the plan a record about the subject of the eviction r that vouches for l. The set holds the records
// in effect so far. It fails if r is by another signer, over which the plan's signer has no authority.
func (p *planner) override(r pki.Revocation, l *link, set *pki.Revocations) error {
	if r.Signer != p.signer {
		evictor := l.ancestor(r.Signer)
		if evictor == nil || !p.hasAuthority(p.signer, evictor) {
			return Refusal(fmt.Sprintf("vouch: this node lacks the authority to undo the eviction of %s%s",
				p.Name, p.whereToRun(&link{parent: evictor})))
		}
	}
	own := p.planned(subjectOf(r))
	if !own.Out {
		own = p.takeOver(r, func(l *link) bool { return p.allows(set, l) })
	}
	pins := slices.Clone(own.Kept)
	if !slices.Contains(pins, l.Chain.Pin()) {
		pins = append(pins, l.Chain.Pin())
	}
	// The vouch covers every chain of the member that the record exempts, because allow lists look at the current one.
	vouches := append(p.inheritVouches(own), pinsOf(p.bySubject[subject{node: l.id}])...)
	p.add(p.exempt(own, pins, vouches))
	return nil
}

// protectBelow keeps the reinstatement of l from restoring descendants that an ancestor of l has evicted. It carries
// over the records of the ancestors that stay evicted, except for those that evict l itself.
func (p *planner) protectBelow(l *link) error {
	if hasAccess(l) || !l.Chain.MayNominate() {
		return nil
	}
	planned := slices.Clone(p.Revocations)
	after := p.after()
	spares := func(s records.SignedRevocation) bool {
		return p.allows(pki.NewRevocations([]pki.Revocation{s.Revocation}), l)
	}
	for above := l.parent; above != nil; above = above.parent {
		if p.allows(after, above) {
			continue
		}
		if err := p.carryOver(above.id, spares, func(opened *link) bool { return opened == l }); err != nil {
			return err
		}
	}
	p.moveToEnd(planned...) // so that no peer applies the vouch before the carried records
	return nil
}
