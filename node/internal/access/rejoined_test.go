package access

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// passesLists reports, for each member, whether it passes an allow list that names it, on a node that saw every
// admission.
func (w *world) passesLists() (passes []bool) {
	var records []pki.Revocation
	for _, s := range w.Existing {
		records = append(records, s.Revocation)
	}
	history := allow.NewHistory(records)
	for _, r := range w.Admissions {
		if r.Used() {
			history.Add(r.Chain)
		}
	}
	for _, m := range w.members {
		_, member := w.verify(m.chain)
		passes = append(passes, member && history.EvictedAt(m.ID(), m.chain) == 0)
	}
	return passes
}

// Identities are evicted, join again and move between branches. One that a plan listed as evicted passes no allow list
// until a plan lists it as reinstated, and no plan changes that for a member without saying so.
func TestAllowListsFollowThePlans(t *testing.T) {
	testenv.Long(t)
	count := *seeds / 2
	if testenv.Race {
		count = 5
	}
	for seed := range count {
		w, _ := newWorld(t)
		r := rand.New(rand.NewPCG(seed, 54))
		evicted := map[*member]bool{} // the members that a plan has listed as evicted
		var trace []string
		for step := range 50 {
			problem := ""
			switch issuer, m := pick(r, w.members), pick(r, w.members); {
			case step < 8 || r.IntN(8) == 0:
				trace = append(trace, w.grow(r, fmt.Sprint("n", step)))
			case r.IntN(3) == 0:
				// The issuer must not be in the member's own subtree, and its chain must have space for more links.
				if _, below := issuer.chain.Place(m.ID()); !below && issuer.chain.MayNominate() && issuer.chain.Depth() < pki.MaxDepth-3 {
					w.admit(issuer, m.name, step)
					trace = append(trace, m.name+" joins again through "+issuer.name)
				}
			default:
				signer, req, text := w.randomRequest(r)
				trace = append(trace, text)
				problem = w.checkLists(signer, req, evicted)
			}
			for i, passes := range w.passesLists() {
				if passes && evicted[w.members[i]] {
					problem = w.members[i].name + " was listed as evicted, but passes"
				}
			}
			if problem != "" {
				t.Fatalf("seed %d: %s after:\n%s", seed, problem, strings.Join(trace, "\n"))
			}
		}
	}
}

// checkLists carries out a request, and describes the first change in allow-list access that the plan did not announce.
// It updates the set of the members that are listed as evicted.
func (w *world) checkLists(signer *member, req Request, evicted map[*member]bool) (problem string) {
	before := w.passesLists()
	plan, _ := w.try(signer, req) // a refused request has an empty plan, and must change nothing
	for i, passes := range w.passesLists() {
		m := w.members[i]
		var action Action
		if j := slices.IndexFunc(plan.Members, func(listed Member) bool { return listed.ID == m.ID() }); j >= 0 {
			action = plan.Members[j].Action
		}
		_, pod := m.chain.StandingToken()
		// A pod that is evicted only with its token or an ancestor may recover by loading another token.
		if _, stays := w.verify(m.chain); action == Evict && (!pod || m.ID() == req.Peer) {
			evicted[m] = true
		} else if action == Reinstate || !stays && (req.Vouch || req.Reinstate) && len(plan.Revocations) > 0 {
			evicted[m] = false // an earlier chain of a non-member may have become valid
		}
		warned := slices.ContainsFunc(plan.Warnings, func(s string) bool { return slices.Contains(strings.FieldsFunc(s, isSeparator), m.name) })
		switch {
		case passes && !before[i] && (action != Reinstate || !req.Vouch && !req.Reinstate):
			return fmt.Sprintf("%s gained access, and is listed as %q", m.name, action)
		case !passes && before[i] && action != Evict && !warned:
			return m.name + " lost access without being named"
		case !passes && action == Reinstate && !warned:
			return m.name + " is listed as reinstated, but lists refuse it"
		}
	}
	return ""
}

func isSeparator(r rune) bool { return strings.ContainsRune(" ,;:", r) }

// Any nominator can write a chain for any key. Evicting that chain must not affect the key's owner. Allow lists
// therefore count an eviction only with proof that the identity used that chain.
func TestEvictionOfAChainThatWasNeverUsed(t *testing.T) {
	w, root := newWorld(t)
	rogue, victim := w.admit(root, "rogue", token1), w.admit(root, "victim", token2)
	forged, err := rogue.chain.Admit(rogue.Identity, victim.Key(), pki.Nomination{Mode: pki.Server}, w.Now)
	if err != nil {
		t.Fatal(err)
	}
	w.Admissions = append(w.Admissions, records.Admission{Chain: forged})
	w.store(rogue, pki.Revocation{Node: victim.ID(), Out: true, Version: 1})
	if list := New(w.Facts).List(); list[2].Name != "victim" || list[2].EvictedAt != 0 {
		t.Errorf("got %+v, want victim third and not evicted", list)
	}
}

// Allow lists refuse a node that evades an eviction by joining again. A member that moved before its former branch was
// evicted has evaded nothing. Nor has a pod that loads a new token, unless it was evicted by name.
func TestEvictionEvasionIsDetected(t *testing.T) {
	w, root := newWorld(t)
	old, leaked := w.admit(root, "old", token1), w.standing(root)
	w.admit(old, "moved", token2)
	w.admit(old, "late", token3)
	w.pod(leaked, "pod")
	w.admit(root, "moved", token4) // before old is evicted
	thief := w.pod(w.standing(old), "thief")

	// thief is evicted by name, late with its ancestor old, and pod with its token.
	w.do(old, evict(thief))
	w.do(root, evict(old))
	w.do(root, Request{Token: leaked.ID().String()})

	// After the evictions, late, pod and thief join again.
	w.admit(root, "late", token5)
	fresh := w.standing(root)
	w.pod(fresh, "pod")
	w.pod(fresh, "thief")
	w.do(root, evict(old)) // signs the record again, with a later time
	if got, want := w.passesLists(), []bool{true, false, true, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("root, old, moved, late, pod and thief pass: %v, want %v", got, want)
	}

	// A vouch ends the refusal of thief, which is member 5.
	w.do(root, vouchFor(thief))
	for _, v := range New(w.Facts).Audit().Verdicts {
		if !w.passesLists()[5] || v.Node == thief.ID() && v.Status == Void {
			t.Errorf("after the vouch, thief is still refused or its record is void: %+v", v)
		}
	}
}

// A vouch discards the records that its subject signed during a period while it was evicted. That period includes no
// record that the voucher has seen, and none that the subject signs later with a slow clock.
func TestPeriodOfAVouch(t *testing.T) {
	w, root := newWorld(t)
	b := w.admit(root, "b", token1)
	child, other := w.admit(b, "child", token2), w.admit(b, "other", token3)
	w.do(root, evictKeepingOthers(b))

	// While b is evicted, it evicts child. The root has seen that record when it vouches for b.
	seen := pki.Revocation{Node: child.ID(), Out: true, Version: pki.Revocation{}.Next(w.Now.Add(time.Minute))}
	w.store(b, seen)
	w.Now = w.Now.Add(time.Hour)
	plan := w.do(root, vouchFor(b))
	vouch := plan.Revocations[len(plan.Revocations)-1]
	if vouch.Joins <= signedAt(seen) || plan.Members[0].ID != child.ID() || plan.Members[0].Action != Evict {
		t.Errorf("got a period from %d and members %+v; want it to start after the record of b, and child to be evicted",
			vouch.Joins, plan.Members)
	}

	// b signs another record, with a clock that is a minute behind the root's.
	w.Now = w.Now.Add(-time.Minute)
	if later := w.do(b, evict(other)).Revocations[0]; later.Version < vouch.Version {
		t.Errorf("a later record has version %d, inside the vouch's period, which ends at %d", later.Version, vouch.Version)
	}
}

// The holder of a standing token signs its own admission, and can date it before its ancestor's eviction.
func TestBackdatedAdmission(t *testing.T) {
	w, root := newWorld(t)
	token, ops := w.standing(root), w.admit(root, "ops", token1)
	w.admit(ops, "thief", token2)
	beforeEviction := w.Now
	w.do(root, evict(ops))
	w.join("thief", func(key pki.Key) (pki.Chain, error) { return token.Admit(w.genesis, key, beforeEviction) })
	const thief = 2 // the index in w.members
	if w.passesLists()[thief] {
		t.Error("thief passes an allow list with a backdated admission")
	}
}
