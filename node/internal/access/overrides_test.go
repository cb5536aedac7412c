package access

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// signAsOlderVersion replaces a signer's records with those that version 0.5 signs, in which every keep is a vouch.
func (w *world) signAsOlderVersion(signer *member) {
	for i, s := range w.Existing {
		if s.Signer == w.keyOf(signer) {
			w.Existing[i].Confined = false
			w.Existing[i].Vouched = 0
		}
	}
}

// wantOverridden checks for one warning with the given text, or none if that is empty.
func (w *world) wantOverridden(text string) {
	w.t.Helper()
	w.wantOneWarning(New(w.Facts).OverriddenEvictions(), text)
}

// wantStatuses checks the status of each of a signer's evictions, newest first.
func (w *world) wantStatuses(signer *member, want ...Status) {
	w.t.Helper()
	var got []Status
	for _, v := range New(w.Facts).Audit().Verdicts {
		if v.Out && v.Signer == w.keyOf(signer) {
			got = append(got, v.Status)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the signer's evictions are %q, want %q", got, want)
	}
}

// A conflict is a world in which ops has evicted its token or the token's member pod, while root has revoked that token
// and kept the pod.
type conflict struct {
	*world
	root, ops, pod *member
	token          pki.Token
}

// eachConflict runs a test with each way of evicting the pod.
func eachConflict(t *testing.T, test func(t *testing.T, c conflict)) {
	for name, request := range map[string]func(conflict) Request{
		"token evicted": func(c conflict) Request { return Request{Token: c.token.ID().String()} },
		"pod evicted":   func(c conflict) Request { return evict(c.pod) },
	} {
		t.Run(name, func(t *testing.T) {
			var c conflict
			c.world, c.root = newWorld(t)
			c.ops = c.admit(c.root, "ops", token1)
			c.token = c.standing(c.ops)
			c.pod = c.world.pod(c.token, "pod")
			c.partitioned(func() { c.do(c.ops, request(c)) }, func() { c.do(c.root, revoke(c.token)) })
			test(t, c)
		})
	}
}

// Only a vouch readmits the pod, and it lasts when its record is signed again or copied.
func TestOnlyAVouchUndoesAnEviction(t *testing.T) {
	eachConflict(t, func(_ *testing.T, c conflict) {
		c.wantAccess("root", "ops")
		c.wantStatuses(c.ops, Enforced)
		c.wantOverridden("")

		// A vouch for another member of the token leaves the pod out.
		c.do(c.root, vouchFor(c.world.pod(c.token, "late")))
		c.wantAccess("root", "ops", "late")

		c.do(c.root, vouchFor(c.pod))
		c.wantAccess("root", "ops", "pod", "late")
		c.wantStatuses(c.ops, Superseded)
		c.wantOverridden("")

		c.do(c.root, revoke(c.token))
		c.do(founderKey, evictKeepingOthers(c.root))
		c.wantAccess("ops", "pod", "late")
		c.wantOverridden("")
	})
}

// The retirement of the evictor copies its eviction, although a higher signer has a record about the same token.
func TestRetirementCopiesAnEvictionThatAKeepDoesNotCover(t *testing.T) {
	for _, retirer := range []string{"root", "founder key"} {
		w, root, ops, host := delegation(t)
		token := w.standing(host)
		w.pod(token, "pod")
		absent := w.newcomer(token)
		w.partitioned(func() { w.do(ops, Request{Token: token.ID().String()}) }, func() {
			r := w.do(root, revoke(token)).Revocations[0]
			r.Kept = append(r.Kept, absent.Pin())
			w.store(root, r)
		})
		w.do(map[string]*member{"root": root}[retirer], evictKeepingOthers(ops))
		w.wantAccess("root", "host")
		if _, ok := w.verify(absent); ok {
			t.Errorf("retired by %s: a kept member that nobody knows has access, want it evicted", retirer)
		}
	}
}

// A keep that an older version has signed still readmits the pod. Warnings say so until an operator decides.
func TestOlderKeepRetainsItsMeaning(t *testing.T) {
	for name, step := range map[string]struct {
		run    func(c conflict)
		access []string
	}{
		"evict": {func(c conflict) { c.do(c.root, evict(c.pod)) }, []string{"root", "ops"}},
		"vouch": {func(c conflict) { c.do(c.root, vouchFor(c.pod)) }, []string{"root", "ops", "pod"}},
		"repeat": {
			func(c conflict) { c.wantWarning(c.do(c.root, revoke(c.token)), "pod (evicted by ops)") },
			[]string{"root", "ops", "pod"},
		},
		"retire": {
			func(c conflict) { c.wantWarning(c.do(founderKey, evictKeepingOthers(c.root)), "pod (evicted by ops)") },
			[]string{"ops", "pod"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachConflict(t, func(_ *testing.T, c conflict) {
				c.signAsOlderVersion(c.root)
				c.wantAccess("root", "ops", "pod")
				c.wantStatuses(c.ops, Superseded)
				c.wantOverridden("pod (evicted by ops)")
				step.run(c)
				c.wantAccess(step.access...)
				c.wantOverridden("")
			})
		})
	}
}

// Whatever an older version has signed, an upgraded signer's plans do what they report, and lock out no kept member.
func TestPlansAfterOlderRecords(t *testing.T) {
	for seed := range testenv.ByTier[uint64](3, 20, 200) {
		w, _ := newWorld(t)
		r := rand.New(rand.NewPCG(seed, 5))
		var trace []string
		for i := range 12 {
			trace = append(trace, w.grow(r, fmt.Sprint("n", i)))
		}
		for step := range 24 {
			signer, req, text := w.randomRequest(r)
			if step%3 == 0 {
				// Two signers have not seen each other, and in the first half, the second runs the older version.
				other, otherReq, otherText := w.randomRequest(r)
				w.partitioned(func() { _, _ = w.try(other, otherReq) }, func() { _, _ = w.try(signer, req) })
				if step < 12 {
					w.signAsOlderVersion(signer)
				}
				trace = append(trace, otherText+"; unaware of that, "+text)
				continue
			}
			trace = append(trace, text)
			if problem := w.checkRequest(signer, req); problem != "" {
				t.Fatalf("seed %d: %s after:\n%s", seed, problem, strings.Join(trace, "\n"))
			}
		}
	}
}

// A full record needs no marker if nobody below its signer can evict its subject. Otherwise, it keeps one member less.
func TestMarkerTakesAPlaceOnlyIfItMatters(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token := w.standing(ops)
	for i := range pki.MaxKept - 1 {
		w.pod(token, fmt.Sprint("pod", i))
	}
	if _, err := w.try(root, revoke(token)); err == nil || !strings.Contains(err.Error(), "254 (limit 253)") {
		t.Errorf("revocation by the issuer's ancestor: got %v, want an error that names the limit", err)
	}
	plan := testutil.Must(w.try(ops, revoke(token)))
	if got := len(plan.Revocations[0].Kept); got != pki.MaxKept-1 {
		t.Errorf("the issuer keeps %d members, want %d", got, pki.MaxKept-1)
	}
}

// A vouch of ops overrides only the signers below ops, also once root has copied it or has vouched for another member.
func TestCopiedVouchOverridesNoHigherSigner(t *testing.T) {
	w, root := newWorld(t)
	mid := w.admit(root, "mid", token1)
	ops := w.admit(mid, "ops", token2)
	token := w.standing(w.admit(ops, "host", token3))
	w.do(ops, revoke(token))
	pod, other := w.pod(token, "pod"), w.pod(token, "other")
	w.do(ops, vouchFor(pod))
	w.partitioned(func() { w.do(mid, evict(pod)) }, func() {
		w.do(root, vouchFor(other))
		w.do(root, evictKeepingOthers(ops))
	})
	w.wantAccess("root", "mid", "host", "other")
}

// An absent member that nobody knows keeps the access that an older record gave back to it, when that record is copied.
func TestUnknownMemberKeepsOlderVouch(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token := w.standing(ops)
	r := w.do(ops, revoke(token)).Revocations[0]
	absent := w.newcomer(token)
	w.store(root, pki.Revocation{Token: r.Token, Out: true, Version: r.Version + 1, Mode: r.Mode, KeepsExpiry: true, Kept: []pki.ChainPin{absent.Pin()}})
	w.do(founderKey, evictKeepingOthers(root))
	if _, ok := w.verify(absent); !ok {
		t.Error("the absent member is evicted, want it to keep its access")
	}
}
