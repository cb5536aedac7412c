package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
)

// vouch plans the records that restore a member's access. It withdraws the signer's own eviction of
// the member, and exempts the member from every other record that applies to it.
func (p *planner) vouch() error {
	id := p.req.Peer
	l, own := p.current(id), p.held(p.signer, subject{node: id})
	p.Name = cmp.Or(p.name(id), own.Name, id.Short())
	if own.Out && (l == nil || !slices.Contains(own.Kept, l.Chain.Pin())) {
		own.Out = false
		p.add(p.exempt(own, nil))
	}
	switch {
	case l == nil && len(p.Rulings) == 0:
		return fmt.Errorf("vouch: the admission chain of %s is %w; "+
			"run this on the node that evicted it, or try again while it is running", p.Name, ErrNoPeer)
	case l == nil:
		p.warn("no member has a record of %s, so another revocation record may still apply to it", p.Name)
		return nil
	}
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
		if err := p.override(eviction.Ruling, l, after); err != nil {
			return err
		}
	}
	return errors.New("vouch: too many revocation records apply to this member")
}

// override adds a version of r that exempts l. The set holds the records in effect so far.
func (p *planner) override(r pki.Ruling, l *link, set *pki.Rulings) error {
	if r.Sealer != p.signer {
		evictor := l.ancestor(r.Sealer)
		if evictor == nil || !p.hasAuthority(p.signer, evictor) {
			return Refusal(fmt.Sprintf("vouch: this node lacks the authority to undo the eviction of %s%s",
				p.Name, p.whereToRun(&link{parent: evictor})))
		}
		r = p.takeOver(r, func(l *link) bool { return p.allows(set, l) })
	}
	p.add(p.exempt(r, append(slices.Clone(r.Kept), l.Chain.Pin())))
	return nil
}

// protectBelow carries over the records of the ancestors of l that stay evicted, except for those
// that evict l itself.
func (p *planner) protectBelow(l *link) error {
	if hasAccess(l) || !l.Chain.MayNominate() {
		return nil
	}
	own, after := slices.Clone(p.Rulings), p.after()
	spares := func(s rulings.Sealed) bool { return p.allows(pki.NewRulings([]pki.Ruling{s.Ruling}), l) }
	for above := l.parent; above != nil; above = above.parent {
		if p.allows(after, above) {
			continue
		}
		if err := p.carryOver(above.id, spares, func(opened *link) bool { return opened == l }); err != nil {
			return err
		}
	}
	for _, r := range own {
		p.add(r) // last, so that no peer applies them before the others
	}
	return nil
}
