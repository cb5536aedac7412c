package records

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Take stores the verified nominations that are newer, come from members that may nominate and fit
// within the limits. It returns their number.
func (t *NominationTable) Take(now time.Time, list []SignedNomination) (taken int) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range list {
		victim, ok := t.decide(now, n.Nomination)
		if !ok {
			t.rememberRefusal(now, n.Nomination)
			continue
		}
		if n, err := t.revokeIfLost(now, n); err == nil { // a token whose revocation cannot be signed is skipped
			t.take(n, victim)
			taken++
		}
	}
	t.rehash()
	return taken
}

// take drops the nomination of the token victim, if there is one, stores n, and records both changes
// for saving. The caller must have cloned t.entries, and must update the hash.
func (t *NominationTable) take(n SignedNomination, victim pki.TokenID) {
	id := n.TokenID()
	unsaved := &t.changes
	if i, ok := t.find(victim); ok {
		t.entries = slices.Delete(t.entries, i, i+1)
		t.ids = slices.Delete(t.ids, i, i+1)
		unsaved.drop = append(unsaved.drop, victim)
		if t.own(n.Nomination) {
			t.dropClaims()
		}
	}
	t.set(n)
	unsaved.put = append(unsaved.put, n)
	// If n was displaced since the last save, cancel that drop, because the store applies drops last.
	unsaved.drop = slices.DeleteFunc(unsaved.drop, func(dropped pki.TokenID) bool { return dropped == id })
}

// decide reports whether to store a nomination. If that requires dropping another one, victim is the
// ID of its token, and otherwise zero.
func (t *NominationTable) decide(now time.Time, n pki.Nomination) (victim pki.TokenID, ok bool) {
	own := t.own(n) // after a restore, peers may have a newer version
	authorized := own || t.mayNominate(n.Nominator)
	if !authorized || !timely(n, now) {
		return victim, false
	}

	// An update needs no capacity.
	if i, ok := t.find(n.TokenID()); ok {
		return victim, supersedes(n, t.entries[i].Nomination)
	}

	others := len(t.entries) - t.count(t.cfg.Identity.Key()) // MaxOfOne is reserved for this node's own
	nominatorFull := t.count(n.Nominator) >= MaxNominationsOfOne
	if !nominatorFull && (own || others < MaxNominations-MaxNominationsOfOne) {
		return victim, true
	}

	// There is no capacity. An unexpired nomination may displace an expired one of the same
	// nominator.
	if victim, ok := t.oldestExpired(now, n.Nominator); ok && now.Unix() < n.NotAfter {
		return victim, true
	}
	if nominatorFull {
		return victim, false
	}
	return t.fairShareVictim(n.Nominator)
}

// timely reports whether the nomination is neither outdated nor too far in the future.
func timely(n pki.Nomination, now time.Time) bool {
	postdated := n.NotBefore > now.Add(pki.MaxTokenLife).Unix()
	return !outdatedNomination(n.NotAfter, now) && !postdated
}

// supersedes reports whether n is a newer version of the stored nomination with its token ID. The
// nominators can differ only if two token IDs collide.
func supersedes(n, stored pki.Nomination) bool {
	return stored.Nominator == n.Nominator && stored.Version < n.Version
}

// mayNominate reports whether this node knows the member, and its chain allows it to nominate.
func (t *NominationTable) mayNominate(member pki.Key) bool {
	chain, _ := t.cfg.Member(member.ID()) // the zero chain of an unknown member may not nominate
	return chain.MayNominate()
}

func (t *NominationTable) knows(member pki.Key) bool {
	_, known := t.cfg.Member(member.ID())
	return known
}

// count returns the number of nominations of one nominator.
func (t *NominationTable) count(nominator pki.Key) (n int) {
	for i := range t.entries {
		if t.entries[i].Nominator == nominator {
			n++
		}
	}
	return n
}

// oldestExpired returns the token of a nominator that expired first, if any has expired, so that a
// valid one can displace it. Forget is not enough, because it drops nothing on a node that never
// runs for clockTrust.
func (t *NominationTable) oldestExpired(now time.Time, nominator pki.Key) (victim pki.TokenID, ok bool) {
	earliest := now.Unix() + 1
	for i, n := range t.entries {
		if n.Nominator == nominator && n.NotAfter < earliest {
			earliest = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}

// fairShareVictim selects the nomination to drop from a full table for a new one of the given
// nominator. It prefers those of unknown nominators. Otherwise, it takes one of the nominator with
// the most nominations, if that has at least two more than the given nominator. Among the
// candidates, it takes the earliest to expire. A member that issues thousands thus cannot displace
// the few of another, and every member in a view keeps some.
func (t *NominationTable) fairShareVictim(nominator pki.Key) (victim pki.TokenID, ok bool) {
	self := t.cfg.Identity.Key()
	// A nominator's weight is its number of nominations. That of this node stays 0, which protects
	// its own.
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

	// Find the greatest weight above this threshold, and the earliest expiry for that weight.
	maxWeight := weight[nominator] + 1
	earliest := int64(0)
	for i, n := range t.entries {
		w := weight[n.Nominator]
		winsTie := ok && w == maxWeight && n.NotAfter < earliest
		if w > maxWeight || winsTie {
			maxWeight = w
			earliest = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}
