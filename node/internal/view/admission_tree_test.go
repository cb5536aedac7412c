package view

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// The view updates its admission tree incrementally as members come and go. The entry that it chooses to drop must match a
// reference implementation that recomputes the choice from all entries.
func TestVictimMatchesReferenceModel(t *testing.T) {
	testenv.Long(t)
	g, random := newNetwork(), seeded(1)

	// Build a random admission tree of 40 members below the root.
	ids, chains := []*pki.Identity{g.root}, []pki.Chain{g.chain}
	for i := range 40 {
		nominator := random.IntN(len(chains))
		if chains[nominator].Depth() == pki.MaxDepth {
			nominator = 0
		}
		ids = append(ids, identity(i))
		chains = append(chains, g.admit(ids[nominator], chains[nominator], identity(i).Key(), pki.Server))
	}

	// Offer 4,000 records to the view, and compare its choices with the reference before each.
	v, now := New(g.root.ID()), start
	displacements := 0
	for n := range 4000 {
		now = now.Add(10 * time.Millisecond)
		// The product of two draws favors the first chains, so the branches differ in size.
		chain := chains[int(float64(len(chains))*random.Float64()*random.Float64())]
		c := fakeRecord(n, chain, now)
		checkNearest(t, v, c, 1+n%16)
		if v.Full() {
			if got, want := v.victimFor(c), referenceVictim(v, c); got != want {
				t.Fatalf("record %d: victimFor = %v, want %v", n, got, want)
			} else if got != nil {
				displacements++
			}
		}
		if v.Judge(now, c) == Newer {
			v.Put(now, c)
		}
		// After every third record, a random entry may be dropped, declared dead or revived.
		if e := v.Entries()[random.IntN(len(v.Entries()))]; n%3 == 0 {
			switch random.IntN(3) {
			case 0:
				v.Drop(e.ID)
			case 1:
				if !e.State.Fallen() {
					v.Convict(now, e.ID, "silent")
				}
			default:
				if e.State == Dead || e.State == Unheard {
					v.Revive(now, e.ID)
				}
			}
		}
	}
	if displacements < 100 {
		t.Errorf("only %d records displaced an entry of the full view, want at least 100 for a meaningful test", displacements)
	}
}

// checkNearest temporarily marks one entry in activeOneIn as active, and compares the entry that nearest would drop for c
// with the reference implementation.
func checkNearest(t *testing.T, v *View, c *MemberRecord, activeOneIn int) {
	t.Helper()
	for i, e := range v.entries {
		e.Active = i%activeOneIn == activeOneIn/2
	}
	if got, want := v.nearest(c), referenceNearest(v, c); got != want {
		t.Fatalf("nearest(%s) = %v, want %v", c.Name, got, want)
	}
	for _, e := range v.entries {
		e.Active = false
	}
}

// referenceNearest computes nearest from a newly built tree of the entries that are not active.
func referenceNearest(v *View, c *MemberRecord) *Entry {
	var t branch
	for _, e := range v.entries {
		if e.book.admission.branch != nil && !e.Active {
			entry := *e // copied, because an entry can be in only one tree
			t.insert(pathOf(e.MemberRecord), &entry)
		}
	}
	own, p := &t, pathOf(c)
	for depth := 0; depth < p.depth && own.child(p.keys[depth]) != nil; depth++ {
		own = own.child(p.keys[depth])
	}
	if entry := own.deepest().firstToDrop(); entry != nil {
		return v.Get(entry.ID)
	}
	return nil
}

// referenceVictim computes victimFor by scanning all entries.
func referenceVictim(v *View, c *MemberRecord) *Entry {
	group := slices.DeleteFunc(slices.Clone(v.entries), func(e *Entry) bool { return e.State.Fallen() })
	p := pathOf(c)
	for depth, own := range p.keys[:p.depth] {
		key, size := referenceLargest(group, depth, own)
		if key != own && size <= len(referenceBranch(group, depth, own))+1 {
			return nil
		}
		group = referenceBranch(group, depth, key)
		if key == own {
			continue
		}
		// The victim comes from another branch. Descend to its deepest part with several entries.
		for depth++; len(group) > 1; depth++ {
			if key, size = referenceLargest(group, depth, 0); size <= 1 {
				break
			}
			group = referenceBranch(group, depth, key)
		}
		// Unheard entries go first, and then the one with the oldest heartbeat.
		return slices.MinFunc(group, func(a, b *Entry) int {
			if (a.State == Unheard) != (b.State == Unheard) {
				return map[bool]int{true: -1, false: 1}[a.State == Unheard]
			}
			return a.Seen.Compare(b.Seen)
		})
	}
	return nil
}

// referenceBranch returns the entries of group whose admission path has key at the given depth.
func referenceBranch(group []*Entry, depth int, key uint64) (below []*Entry) {
	for _, e := range group {
		if p := pathOf(e.MemberRecord); depth < p.depth && p.keys[depth] == key {
			below = append(below, e)
		}
	}
	return below
}

// referenceLargest returns the largest branch at the given depth. Ties go to preferred, then to the lowest key.
func referenceLargest(group []*Entry, depth int, preferred uint64) (key uint64, size int) {
	sizes := map[uint64]int{}
	for _, e := range group {
		if p := pathOf(e.MemberRecord); depth < p.depth {
			sizes[p.keys[depth]]++
		}
	}
	key, size = preferred, sizes[preferred]
	for k, n := range sizes {
		winsTie := n == size && key != preferred && k < key
		if n > size || winsTie {
			key, size = k, n
		}
	}
	return key, size
}

// The records of one member's fake descendants displace honest peers only until its branch is as large as the largest
// sibling branch, which is at most half of the view. They never displace an active or pinned peer.
func TestFakeMembersDisplaceOnlyLargerBranches(t *testing.T) {
	g := newNetwork()
	descendant := func(nominator, n int) *MemberRecord {
		chain := g.admit(g.root, g.chain, identity(nominator).Key(), pki.Server)
		return fakeRecord(n, g.admit(identity(nominator), chain, identity(n).Key(), pki.Server), start)
	}
	const attacker, firstHonest, firstFake = 0, 1000, 2000
	var fakes []*MemberRecord
	for n := range MaxServers {
		fakes = append(fakes, descendant(attacker, firstFake+n))
	}

	for _, c := range []struct {
		name                    string
		branches, wantDisplaced int
	}{
		{"one honest branch, as with a standing token", 1, MaxServers / 2},
		{"four honest branches", 4, MaxServers / 5},
		{"a branch for each honest peer", MaxServers, 0},
	} {
		v := New(g.root.ID())
		var honest []*Entry
		for n := 0; !v.Full(); n++ {
			e := put(t, v, start, descendant(1+n%c.branches, firstHonest+n))
			e.Active = n%16 == 0
			e.Pinned = n%16 == 1
			honest = append(honest, e)
		}

		for _, fake := range fakes {
			if v.Judge(start, fake) == Newer {
				v.Put(start, fake)
			}
		}

		displaced := lists.Filter(honest, func(e *Entry) bool { return v.Get(e.ID) == nil })
		if len(displaced) != c.wantDisplaced {
			t.Errorf("%s: %d peers were displaced, want %d", c.name, len(displaced), c.wantDisplaced)
		}
		if n := lists.Count(displaced, (*Entry).protected); n > 0 {
			t.Errorf("%s: %d active or pinned peers were displaced, want none", c.name, n)
		}
	}
}
