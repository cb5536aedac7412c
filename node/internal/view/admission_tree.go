package view

import (
	"encoding/binary"

	"github.com/g2g-net/g2g/pki"
)

// findSlot reports whether c fits in the view, and returns the entry to drop for it, if any. The
// record of a graceful leave always fits, because it displaces the oldest fallen entry.
func (v *View) findSlot(c *MemberRecord) (victim *Entry, ok bool) {
	switch {
	case c.Left:
		return nil, true
	case c.Mode == pki.Client:
		return nil, v.clients < MaxClients
	case v.servers < v.size:
		return nil, true
	}
	victim = v.victimFor(c)
	return victim, victim != nil
}

// victimFor returns the entry that the new peer c replaces in a full view, or nil. It descends the
// admission tree for as long as c's branch is the largest among its siblings. The victim comes from
// the first sibling with at least two more entries than c's branch. A member that admits thousands
// of nodes, directly or indirectly, therefore displaces others only until its branch is as large as
// the largest sibling.
func (v *View) victimFor(c *MemberRecord) *Entry {
	parent, p := &v.tree, pathOf(c)
	for depth := range p.depth {
		own := parent.child(p.keys[depth])
		largest := parent.largest(own)
		switch {
		case largest == nil: // the tree has no entries at this depth
			return nil
		case largest == own:
			parent = own
		case largest.size <= own.count()+1: // a replacement would not make the branches more even
			return nil
		default:
			return largest.pickVictim()
		}
	}
	return nil
}

// pickVictim returns the entry to drop from t. It starts at the branch that deepest returns, and moves up
// toward t until it finds an unprotected entry. It returns nil if every entry of t is protected.
func (t *branch) pickVictim() *Entry {
	for searched := t.deepest(); ; searched = searched.parent {
		if victim := searched.firstToDrop(); victim != nil || searched == t {
			return victim
		}
	}
}

// firstToDrop returns the best entry to drop from t, or nil. It skips active and pinned peers.
func (t *branch) firstToDrop() (victim *Entry) {
	t.each(func(e *Entry) {
		if !e.protected() && (victim == nil || dropsBefore(e, victim)) {
			victim = e
		}
	})
	return victim
}

// dropsBefore reports whether a should be dropped before b. Sampled peers go last, although their heartbeats are the
// oldest. Otherwise, unheard peers go first, and then those with the oldest heartbeat.
func dropsBefore(a, b *Entry) bool {
	if a.Sampled != b.Sampled {
		return b.Sampled
	}
	if (a.State == Unheard) != (b.State == Unheard) {
		return a.State == Unheard
	}
	if c := a.Seen.Compare(b.Seen); c != 0 {
		return c < 0
	}
	return a.ID.Compare(b.ID) < 0
}

// Squeeze drops a peer to free a slot for a record that Judge rejected as Full. It reports false if
// no peer can be dropped. The victim is the closest relative of c in the admission tree that is not
// active or pinned. The new peer thus displaces only nodes admitted by its own ancestors, and every
// member can be in some view, however large the network is.
func (v *View) Squeeze(c *MemberRecord) (dropped pki.ID, ok bool) {
	if c.Mode != pki.Server {
		return pki.ID{}, false
	}
	victim := v.nearest(c)
	if victim == nil {
		return pki.ID{}, false
	}
	v.Drop(victim.ID)
	return victim.ID, true
}

// nearest returns the entry to drop from the deepest branch on c's path that has an unprotected
// entry, or nil.
func (v *View) nearest(c *MemberRecord) *Entry {
	// Protected peers cannot be dropped, so they are left out of the branch sizes during the search.
	v.adjustProtected(-1)
	defer v.adjustProtected(1)
	return v.tree.closest(pathOf(c)).deepest().firstToDrop()
}

// adjustProtected adds delta to the size of every branch on the path of each active or pinned peer.
func (v *View) adjustProtected(delta int) {
	for _, e := range v.entries {
		if e.protected() {
			for t := e.book.admission.branch; t != nil; t = t.parent {
				t.size += delta
			}
		}
	}
}

// A path identifies the members of an admission chain by their key prefixes, starting with the
// member that the founder admitted. The prefixes are long enough that finding another key with the
// same prefix is impractical.
type path struct {
	keys  [pki.MaxDepth]uint64
	depth int
}

// pathOf returns the path of c's admission chain.
func pathOf(c *MemberRecord) (p path) {
	p.depth = c.Chain.Depth()
	for i := range p.depth {
		key := c.Chain.Member(i)
		p.keys[i] = binary.BigEndian.Uint64(key[:])
	}
	return p
}

// A branch is a node of the admission tree: a member, or the root. The tree holds the chains of the
// server-mode entries that have not fallen, so it has at most View.size * pki.MaxDepth nodes.
type branch struct {
	key        uint64  // prefix of the member's key
	size       int     // number of entries whose chains pass through this node
	parent     *branch // nil for the root
	firstChild *branch // first of the members that this member admitted
	sibling    *branch // next member with the same parent
	first      *Entry  // list of the entries whose chains end here; usually just one
}

// An admission is an entry's position in the admission tree. It is zero if the entry is in client
// mode or has fallen.
type admission struct {
	branch  *branch
	sibling *Entry // next entry in the branch's list
}

// insert adds e to the tree at path p.
func (t *branch) insert(p path, e *Entry) {
	t.size++
	for _, key := range p.keys[:p.depth] {
		next := t.child(key)
		if next == nil {
			next = &branch{key: key, parent: t, sibling: t.firstChild}
			t.firstChild = next
		}
		t = next
		t.size++
	}
	e.book.admission = admission{t, t.first}
	t.first = e
}

// remove takes e, whose chain must end at t, out of the tree and prunes empty branches.
func (t *branch) remove(e *Entry) {
	// Unlink e from the list of the entries that end at t.
	link := &t.first
	for *link != e {
		link = &(*link).book.admission.sibling
	}
	*link = e.book.admission.sibling
	e.book.admission = admission{}

	// Shrink every branch from t up to the root.
	for t.size--; t.parent != nil; t.size-- {
		child := t
		t = t.parent
		if child.size == 0 {
			t.removeChild(child)
		}
	}
}

// removeChild unlinks a child of t.
func (t *branch) removeChild(child *branch) {
	link := &t.firstChild
	for *link != child {
		link = &(*link).sibling
	}
	*link = child.sibling
}

// child returns the child with the given key, or nil.
func (t *branch) child(key uint64) *branch {
	for o := t.firstChild; o != nil; o = o.sibling {
		if o.key == key {
			return o
		}
	}
	return nil
}

// closest returns the deepest branch on the path p below t that has entries, or t itself.
func (t *branch) closest(p path) *branch {
	for _, key := range p.keys[:p.depth] {
		next := t.child(key)
		if next.count() == 0 {
			break
		}
		t = next
	}
	return t
}

// each calls visit for every entry in t.
func (t *branch) each(visit func(*Entry)) {
	for e := t.first; e != nil; e = e.book.admission.sibling {
		visit(e)
	}
	for child := t.firstChild; child != nil; child = child.sibling {
		child.each(visit)
	}
}

// count returns t.size, or 0 if t is nil.
func (t *branch) count() int {
	if t == nil {
		return 0
	}
	return t.size
}

// largest returns the child with the most entries, or nil if there is none. Ties go to preferred,
// and then to the lowest key.
func (t *branch) largest(preferred *branch) *branch {
	best := preferred
	for child := t.firstChild; child != nil; child = child.sibling {
		winsTie := child.size == best.count() && best != preferred && child.key < best.key
		if child.size > best.count() || winsTie {
			best = child
		}
	}
	return best
}

// deepest descends into the largest child for as long as that child has more than one entry.
func (t *branch) deepest() *branch {
	for t.size > 1 {
		next := t.largest(nil)
		if next.count() <= 1 {
			break
		}
		t = next
	}
	return t
}
