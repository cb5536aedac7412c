package access

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A member may evict only its own descendants. --force overrides that only if the target's chain is unknown.
func TestAuthorityMustBeProven(t *testing.T) {
	w, root := newWorld(t)
	b, laptop := w.admit(root, "b", token1), w.admit(root, "laptop", token2)
	w.stop(laptop, time.Hour)

	// b is a sibling of laptop, and nobody knows the chain of ID{1}.
	for peer, want := range map[pki.ID]string{laptop.ID(): "run this on root, or pass", {1}: "cannot prove"} {
		if _, err := w.try(b, Request{Peer: peer}); !errors.Is(err, ErrNotAbove) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
	if _, err := w.try(b, Request{Peer: laptop.ID(), Force: true}); !errors.Is(err, ErrNotAbove) {
		t.Errorf("an eviction that is known to have no effect was forced: %v", err)
	}
	if plan := w.do(b, Request{Peer: pki.ID{1}, Force: true}); len(plan.Warnings) != 1 {
		t.Errorf("a forced eviction has the warnings %q, want exactly one", plan.Warnings)
	}
	if got := New(w.Facts).Audit().Verdicts; len(got) != 1 || got[0].Status != Unverified {
		t.Errorf("audit: got %+v, want one unverified record", got)
	}
}

// Any member can sign a record about a token. That gives it no authority over the token.
func TestAnnouncingATokenGivesNoAuthority(t *testing.T) {
	w, root := newWorld(t)
	token, b := w.standing(root), w.admit(root, "b", token1)
	w.pod(token, "pod")
	w.store(b, pki.Revocation{Token: token.ID(), Version: 1, Mode: pki.Server})
	if _, err := w.try(b, revoke(token)); !errors.Is(err, ErrNotAbove) {
		t.Errorf("revocation by a member that did not issue the token: got %v, want ErrNotAbove", err)
	}
}

// An evicted node that joins again through another issuer is out of the first signer's reach, but not of the root's.
func TestEvictionCoversEveryChain(t *testing.T) {
	w, root := newWorld(t)
	b := w.admit(root, "b", token1)
	ops := w.admit(b, "ops", token1)
	w.do(b, evict(ops))
	w.pod(w.standing(root), "ops") // the same identity joins again
	// The newest record announces the standing token. The second is the eviction by b.
	if got := New(w.Facts).Audit().Verdicts[1]; got.Status != Void || !strings.Contains(got.WhyVoid, "through root") {
		t.Errorf("audit after the node joined again: got %+v, want a void record that names root", got)
	}
	if _, err := w.try(b, evict(ops)); err == nil || !strings.Contains(err.Error(), "run this on root") {
		t.Errorf("second eviction by b: got %v, want the advice to run it on root", err)
	}
	w.do(root, evict(ops))
	w.wantAccess("root", "b")
}

// Evictions and revocations that b signed stay in force when b is evicted and its descendants are kept or reinstated.
func TestRecordsOfTheEvictedAreCarriedOver(t *testing.T) {
	for _, how := range []string{"keep", "vouch", "keep, chain unknown"} {
		w, root := newWorld(t)
		b := w.admit(root, "b", token1)
		c := w.admit(b, "c", token1)
		stolen, token := w.admit(c, "stolen", token1), w.standing(c)
		w.pod(token, "pod")
		w.do(b, evict(stolen))
		w.do(b, revoke(token))

		// Evict b, and either keep c at once or vouch for it afterward.
		if how == "keep, chain unknown" { // root has never seen stolen
			w.Admissions = slices.DeleteFunc(w.Admissions, func(r records.Admission) bool { return r.Name == "stolen" })
		}
		w.do(root, Request{Peer: b.ID(), KeepOthers: how != "vouch"})
		if how == "vouch" {
			w.do(root, vouchFor(c))
		}
		w.wantAccess("root", "c", "pod") // stolen stays evicted, and revoking a token never removed its pod
		if _, ok := w.verify(w.newcomer(token)); ok {
			t.Errorf("%s: the revoked token admits nodes again", how)
		}
	}
}

// A member can sign an admission and an eviction for any key. Signing its records again must not
// turn them against a node in another branch.
func TestCarriedRecordsSpareOtherBranches(t *testing.T) {
	w, root := newWorld(t)
	rogue := w.admit(root, "rogue", token1)
	// rogue evicts the key of victim in its own branch, and other without any authority. Both really join through root.
	forged := w.admit(w.admit(rogue, "accomplice", token1), "victim", token1)
	w.do(rogue, evict(forged))
	w.admit(root, "victim", token2)
	w.store(rogue, pki.Revocation{Node: w.admit(root, "other", token3).ID(), Out: true, Version: 1})
	w.do(root, evictKeepingOthers(rogue))
	w.wantAccess("root", "accomplice", "victim", "other")
}

// Retiring a signer fails if more than maxCarried of its records would be signed again. With Reinstate, the plan
// disregards those records and needs only the eviction itself.
func TestCarriedRecordsAreLimited(t *testing.T) {
	w, root := newWorld(t)
	rogue := w.admit(root, "rogue", token1)
	w.admit(rogue, "kept", token1)
	for i := range maxCarried + 1 {
		w.store(rogue, pki.Revocation{Node: pki.ID{1, byte(i), byte(i >> 8)}, Out: true, Version: 1})
	}
	if _, err := w.try(root, evictKeepingOthers(rogue)); err == nil {
		t.Error("a flood of records was signed again")
	}
	if plan := w.do(root, Request{Peer: rogue.ID(), KeepOthers: true, Reinstate: true}); len(plan.Revocations) != 1 {
		t.Errorf("the plan has %d records, want 1", len(plan.Revocations))
	}
}

// CheckNoGain refuses a subset of a plan's records that would give an evicted node its access back.
func TestIncompleteSetOfRecordsIsRefused(t *testing.T) {
	w, root := newWorld(t)
	b := w.admit(root, "b", token1)
	c := w.admit(b, "c", token1)
	stolen := w.admit(c, "stolen", token1)
	w.do(b, evict(stolen))
	n := New(w.Facts)
	plan, err := n.Plan(w.Founder, evictKeepingOthers(b))
	// The first record is the carried eviction of stolen. Without it, keeping c would restore stolen.
	if err != nil || n.CheckNoGain(plan.Revocations) != nil || n.CheckNoGain(plan.Revocations[1:]) == nil {
		t.Errorf("want a plan that passes CheckNoGain only when complete, got error %v and records %+v", err, plan.Revocations)
	}
}

// A member of a standing token keeps its expiry, both when a revocation keeps it and when a vouch reinstates it.
func TestRevocationKeepsTheExpiry(t *testing.T) {
	w, root := newWorld(t)
	token := w.standing(root)
	pod := w.pod(token, "pod")
	for _, reqs := range [][]Request{
		{revoke(token)},
		{{Token: token.ID().String()}, {Peer: pod.ID(), Vouch: true}}, // evict the token with its members, then vouch
	} {
		for _, req := range reqs {
			w.do(root, req)
		}
		if ends, ok := w.verify(pod.chain); !ok || ends != token.Ends() {
			t.Errorf("after %+v: access %t until %d, want until %d", reqs, ok, ends, token.Ends())
		}
	}
	if got := New(w.Facts).Audit().Tokens[token.ID()]; got.Ends != token.Ends() || got.RevokedAt == 0 {
		t.Errorf("the token is listed as %+v, want it revoked with its original expiry", got)
	}
}

// Thousands of pods have come and gone, which is more than a revocation can keep. With DropAbsent, it keeps the running
// pod and the most recently seen ones.
func TestRevocationAfterManyGenerations(t *testing.T) {
	testenv.Long(t)
	w, root := newWorld(t)
	token := w.standing(root)
	w.pod(token, "stays")
	const departed = 2000
	for i := range departed {
		w.stop(w.pod(token, fmt.Sprint("p", i)), 0)
	}
	if _, err := w.try(root, revoke(token)); err == nil {
		t.Fatal("the revocation dropped absent members without DropAbsent")
	}
	req := revoke(token)
	req.DropAbsent = true
	plan := w.do(root, req)
	kept := plan.Below(req)
	if len(plan.Members) != departed+1 || len(kept) != keptWhenCrowded || len(plan.Warnings) != 1 ||
		!slices.Contains(kept, "stays") || !slices.Contains(kept, fmt.Sprint("p", departed-1)) {
		t.Errorf("listed %d and kept %d members with warnings %q; want %d and %d, the most recent among them, and one warning",
			len(plan.Members), len(kept), plan.Warnings, departed+1, keptWhenCrowded)
	}

	// The record has space left to vouch for the oldest departed pod.
	w.do(root, vouchFor(w.members[2]))

	// A SeenWithin of zero keeps only the running members.
	req.SeenWithin = new(time.Duration(0))
	w.do(root, req)
	w.wantAccess("root", "stays")
}

// When an issuer is retired, its unused standing token stops working. A token with kept members remains valid. The plan
// warns of both.
func TestTokensOfAnEvictedIssuerAreListedAsRevoked(t *testing.T) {
	w, root := newWorld(t)
	b := w.admit(root, "b", token1)
	used, unused := w.standing(b), w.standing(b)
	w.pod(used, "pod")
	plan := w.do(root, evictKeepingOthers(b))
	tokens := New(w.Facts).Audit().Tokens
	if tokens[used.ID()].RevokedAt != 0 || tokens[unused.ID()].RevokedAt == 0 {
		t.Errorf("got used token %+v and unused token %+v, want only the unused one revoked",
			tokens[used.ID()], tokens[unused.ID()])
	}
	if len(plan.Warnings) != 2 || !strings.Contains(plan.Warnings[0], used.ID().String()+" remains valid") ||
		!strings.HasSuffix(plan.Warnings[1], ": standing token "+unused.ID().String()+" (no label)") {
		t.Errorf("got warnings %q, want one for the used token and one for the unused token", plan.Warnings)
	}
}

// A node still makes calls with its old chain for a moment after it has switched to a new one. The new chain counts all
// the same, so evicting the new token lists the node.
func TestNewestChainCounts(t *testing.T) {
	w, root := newWorld(t)
	w.pod(w.standing(root), "pod")
	token := w.standing(root)
	w.stop(w.pod(token, "pod"), 0)
	w.Admissions[1].Seen += 5000 // the pod's old chain was seen later than its new one
	if plan := w.do(root, Request{Token: token.ID().String()}); len(plan.Members) != 1 {
		t.Errorf("the preview lists %+v, want one member", plan.Members)
	}
}

// A vouch for a member that is not evicted needs no record.
func TestVouchForAMemberChangesNothing(t *testing.T) {
	w, root := newWorld(t)
	if plan := w.do(root, vouchFor(w.admit(root, "b", token1))); len(plan.Revocations) > 0 {
		t.Errorf("got plan %+v, want no records", plan)
	}
}
