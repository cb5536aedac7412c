package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// An evicted ID stays out of every branch that a retirement keeps, although its known chain lies in none of them. The
// retirement copies the eviction for that purpose.
func TestRetirementKeepsEvictedIDsOut(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	issuer := w.admit(ops, "issuer", token2)
	oldToken := w.standing(ops)
	pod, laptop := w.pod(oldToken, "pod"), w.admit(ops, "laptop", token3)
	w.do(ops, evict(pod))
	evictedAt := w.do(ops, evict(laptop)).Revocations[0].Version
	newToken := w.standing(ops)
	w.pod(newToken, "good")
	w.do(ops, Request{Token: oldToken.ID().String()})

	// The copies are copied in their turn.
	w.wantWarning(w.do(root, evictKeepingOthers(ops)), "kept member or token: laptop, pod")
	w.do(founderKey, evictKeepingOthers(root))
	w.pod(newToken, "pod")
	w.admit(issuer, "laptop", token4)
	w.wantAccess("issuer", "good")
	if got := New(w.Facts).held(w.Founder, subject{node: laptop.ID()}).Version; got != evictedAt {
		t.Errorf("the copy is dated %d, want the date of the eviction, %d", got, evictedAt)
	}
}

// The same holds for a branch that a vouch opens. A retirement that keeps no such branch copies nothing.
func TestEvictedIDsAreCopiedOnlyForOpenBranches(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	token := w.standing(ops)
	w.pod(token, "pod")
	w.do(ops, revoke(token))
	w.do(ops, evict(w.admit(ops, "laptop", token2)))
	if plan := w.do(root, evictKeepingOthers(ops)); len(plan.Revocations) != 1 {
		t.Errorf("the retirement signs %d records, want 1", len(plan.Revocations))
	}
	issuer := w.admit(ops, "issuer", token3)
	w.do(root, vouchFor(issuer))
	w.admit(issuer, "laptop", token4)
	w.wantAccess("root", "pod", "issuer")
}

// A retirement does not fail for lack of space for those copies. It takes the newest, and names the others.
func TestEvictedIDsThatDoNotFitAreNamed(t *testing.T) {
	w, root := newWorld(t)
	w.TableLimit = 24 // the signer adds copies until it has 6 records
	ops := w.admit(root, "ops", token1)
	issuer := w.admit(ops, "issuer", token2)
	for i := range 8 {
		w.do(ops, evict(w.admit(ops, fmt.Sprint("gone", i), token3)))
	}
	warnings := strings.Join(w.do(root, evictKeepingOthers(ops)).Warnings, "\n")
	_, omitted, _ := strings.Cut(warnings, "there is no space")
	var readmitted int
	for i := range 8 {
		name := fmt.Sprint("gone", i)
		_, hasAccess := w.verify(w.admit(issuer, name, token4).chain)
		if named := strings.Contains(omitted, name); named != hasAccess {
			t.Errorf("%s can join again: %t, but is named: %t, in %q", name, hasAccess, named, warnings)
		}
		if hasAccess {
			readmitted++
		}
	}
	if readmitted != 3 {
		t.Errorf("%d IDs can join again, want 3", readmitted)
	}
}

// A copy must not give force to a record that never had any, as one that a stolen key signs about another branch.
func TestEvictionsWithoutAuthorityAreNotCopied(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token := w.standing(root)
	pod := w.pod(token, "pod")
	w.store(ops, pki.Revocation{Node: pod.ID(), Out: true, Version: pki.Revocation{}.Next(w.Now)})
	w.do(root, Request{Token: token.ID().String()})
	w.do(root, evictKeepingOthers(ops))
	w.pod(w.standing(root), "pod")
	w.wantAccess("root", "host", "pod")
}

// Only a vouch undoes a copy, and a later vouch for another member does not bring it back.
func TestCopyIsUndoneByAVouch(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token := w.standing(ops)
	pod := w.pod(token, "pod")
	w.do(ops, evict(pod))
	w.do(root, evictKeepingOthers(ops))
	w.wantWarning(w.do(root, Request{Peer: ops.ID(), KeepOthers: true, Reinstate: true}), "g2g vouch for each: pod")
	w.do(root, vouchFor(pod))
	w.do(root, Request{Token: token.ID().String()})
	w.do(root, vouchFor(w.admit(ops, "missed", token3)))
	w.pod(w.standing(root), "pod")
	w.wantAccess("root", "host", "pod", "missed")
}
