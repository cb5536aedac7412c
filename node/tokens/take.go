package tokens

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Take keeps those that are newer, made by members that may nominate, and within the bounds. It counts them. Their seals were verified.
func (t *Table) Take(now time.Time, list []Sealed) (taken int) {
	t.entries = slices.Clone(t.entries) // a picture may hold the old list
	for _, n := range list {
		room, ok := t.wants(now, n.Nomination)
		if !ok {
			continue
		}
		if n, err := t.revokeIfLost(now, n); err == nil {
			t.take(n, room)
			taken++
		}
	}
	t.rehash()
	return taken
}

func (t *Table) take(n Sealed, room pki.TokenID) {
	id, c := n.TokenID(), &t.changes
	if i, ok := t.find(room); ok {
		t.entries, t.ids = slices.Delete(t.entries, i, i+1), slices.Delete(t.ids, i, i+1)
		c.drop = append(c.drop, room)
		if t.own(n.Nomination) {
			t.dropClaims()
		}
	}
	t.set(n)
	c.put = append(c.put, n)
	// What made room a moment ago may come back: what is to be saved is dropped afterwards.
	c.drop = slices.DeleteFunc(c.drop, func(t pki.TokenID) bool { return t == id })
}

// wants tells whether a nomination is to be kept, and which has to make room for it, zero for none.
func (t *Table) wants(now time.Time, n pki.Nomination) (room pki.TokenID, ok bool) {
	own := t.own(n) // others hold a newer one than this node where its folder is a restored backup
	if !own && !t.mayNominate(n.Nominator) || outdated(n, now) || n.NotBefore > now.Add(pki.MaxTokenLife).Unix() {
		return room, false
	}
	if i, ok := t.find(n.TokenID()); ok {
		return room, t.entries[i].Nominator == n.Nominator && t.entries[i].Version < n.Version
	}
	others := len(t.entries) - t.count(t.cfg.Identity.Key()) // this node's own always find place
	full := t.count(n.Nominator) >= MaxOfOne
	if !full && (own || others < MaxNominations-MaxOfOne) {
		return room, true
	}
	if room, ok := t.expired(now, n.Nominator); ok && now.Unix() < n.NotAfter {
		return room, true
	}
	if full {
		return room, false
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

// count is how many nominations of one nominator are held.
func (t *Table) count(nominator pki.Key) (n int) {
	for i := range t.entries {
		if t.entries[i].Nominator == nominator {
			n++
		}
	}
	return n
}

// expired is the nomination of a nominator that expired first. It makes room for one that is valid: a node that never runs for clockTrust
// forgets none otherwise.
func (t *Table) expired(now time.Time, nominator pki.Key) (room pki.TokenID, ok bool) {
	ends := now.Unix() + 1
	for i, n := range t.entries {
		if n.Nominator == nominator && n.NotAfter < ends {
			ends, room, ok = n.NotAfter, t.ids[i], true
		}
	}
	return room, ok
}

// crowded chooses, in a full table, which nomination makes room for one more of a nominator: the one that ends first of those whose
// nominators are not known any more, else of the nominator that has most, if it has two more than this one. So a member that makes
// thousands pushes out its own, and there is room for some of each member, as many as a view holds.
func (t *Table) crowded(nominator pki.Key) (room pki.TokenID, ok bool) {
	self := t.cfg.Identity.Key()
	weight := map[pki.Key]int{self: 0}
	for _, n := range t.entries {
		_, seen := weight[n.Nominator]
		switch {
		case n.Nominator == self:
		case !seen && !t.knows(n.Nominator):
			weight[n.Nominator] = MaxNominations
		default:
			weight[n.Nominator]++
		}
	}
	most, ends := weight[nominator]+1, int64(0)
	for i, n := range t.entries {
		w := weight[n.Nominator]
		if w > most || w == most && ok && n.NotAfter < ends {
			most, ends, room, ok = w, n.NotAfter, t.ids[i], true
		}
	}
	return room, ok
}
