package tokens

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Take stores the verified nominations that are newer, come from members that may nominate and fit
// within the limits. It returns their number.
func (t *Table) Take(now time.Time, list []Sealed) (taken int) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range list {
		victim, ok := t.wants(now, n.Nomination)
		if !ok {
			continue
		}
		if n, err := t.revokeIfLost(now, n); err == nil {
			t.take(n, victim)
			taken++
		}
	}
	t.rehash()
	return taken
}

func (t *Table) take(n Sealed, victim pki.TokenID) {
	id, c := n.TokenID(), &t.changes
	if i, ok := t.find(victim); ok {
		t.entries, t.ids = slices.Delete(t.entries, i, i+1), slices.Delete(t.ids, i, i+1)
		c.drop = append(c.drop, victim)
		if t.own(n.Nomination) {
			t.dropClaims()
		}
	}
	t.set(n)
	c.put = append(c.put, n)
	// A nomination that was just dropped may return, and the store applies drops last.
	c.drop = slices.DeleteFunc(c.drop, func(t pki.TokenID) bool { return t == id })
}

// wants reports whether to store a nomination, and returns the one to drop for it, or zero.
func (t *Table) wants(now time.Time, n pki.Nomination) (victim pki.TokenID, ok bool) {
	own := t.own(n) // after a restore, peers may have a newer version
	authorized := own || t.mayNominate(n.Nominator)
	postdated := n.NotBefore > now.Add(pki.MaxTokenLife).Unix()
	if !authorized || outdated(n, now) || postdated {
		return victim, false
	}
	if i, ok := t.find(n.TokenID()); ok {
		return victim, t.entries[i].Nominator == n.Nominator && t.entries[i].Version < n.Version
	}
	others := len(t.entries) - t.count(t.cfg.Identity.Key()) // this node's own always fit
	full := t.count(n.Nominator) >= MaxOfOne
	if !full && (own || others < MaxNominations-MaxOfOne) {
		return victim, true
	}
	if victim, ok := t.expired(now, n.Nominator); ok && now.Unix() < n.NotAfter {
		return victim, true
	}
	if full {
		return victim, false
	}
	return t.crowded(n.Nominator)
}

func (t *Table) mayNominate(member pki.Key) bool {
	chain, _ := t.cfg.Member(member.ID())
	return chain.MayNominate()
}

func (t *Table) knows(member pki.Key) bool {
	_, known := t.cfg.Member(member.ID())
	return known
}

// count returns the number of nominations of one nominator.
func (t *Table) count(nominator pki.Key) (n int) {
	for i := range t.entries {
		if t.entries[i].Nominator == nominator {
			n++
		}
	}
	return n
}

// expired returns a nominator's earliest expired nomination, to drop for a valid one. A node that
// never runs for clockTrust would otherwise drop none.
func (t *Table) expired(now time.Time, nominator pki.Key) (victim pki.TokenID, ok bool) {
	ends := now.Unix() + 1
	for i, n := range t.entries {
		if n.Nominator == nominator && n.NotAfter < ends {
			ends = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}

// crowded selects the nomination to drop from a full table for one of the given nominator. It takes
// the earliest to expire among those of unknown nominators, or else of the nominator with the most,
// if that has at least two more. A member that issues thousands thus displaces its own, and every
// member in a view keeps some.
func (t *Table) crowded(nominator pki.Key) (victim pki.TokenID, ok bool) {
	self := t.cfg.Identity.Key()
	weight := map[pki.Key]int{self: 0}
	for _, n := range t.entries {
		_, seen := weight[n.Nominator]
		switch {
		case n.Nominator == self:
		case !seen && !t.knows(n.Nominator):
			weight[n.Nominator] = MaxNominations // so that unknown nominators go first
		default:
			weight[n.Nominator]++
		}
	}
	most := weight[nominator] + 1
	ends := int64(0)
	for i, n := range t.entries {
		w := weight[n.Nominator]
		winsTie := ok && w == most && n.NotAfter < ends
		if w > most || winsTie {
			most = w
			ends = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}
