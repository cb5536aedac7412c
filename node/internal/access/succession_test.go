package access

import (
	"fmt"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// wantLimitWarning checks that m gets one warning with the given text, or none if that is empty.
func (w *world) wantLimitWarning(m *member, text string) {
	w.t.Helper()
	got := New(w.Facts).LimitWarnings(m.ID())
	wantText(w.t, got, text)
	if len(got) != min(1, len(text)) {
		w.t.Errorf("got warnings %q, want %d", got, min(1, len(text)))
	}
}

// A warning appears when a table is three quarters full, and ends when the signer of its records is retired.
func TestWarningsOfFullTablesEndWithTheirSigner(t *testing.T) {
	for noun, fill := range map[string]func(*world, *member, int){"revocation records": (*world).fill, "grants": (*world).fillGrants} {
		w, root := newWorld(t)
		w.TableLimit = 16
		fill(w, root, 11)
		w.wantLimitWarning(root, "")
		fill(w, root, 12)
		w.wantLimitWarning(root, "stores 12 "+noun)
		next := w.addRoot("next")
		w.do(founderKey, evictKeepingOthers(root))
		w.wantLimitWarning(next, "")
	}
}

// The warning about a sponsor with many members comes before the limit at which it can no longer be retired.
func TestSponsorOfManyMembers(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	var last *member
	for i := range pki.MaxKept + 1 {
		switch i {
		case manyBranches - 1:
			w.wantLimitWarning(root, "")
		case manyBranches:
			w.wantLimitWarning(root, "ops has admitted or taken over 200 members")
		}
		last = w.host(ops, fmt.Sprint("host ", i))
	}

	// ops has one member too many to be retired. After one eviction, the root can take over the rest.
	_, err := w.try(root, evictKeepingOthers(ops))
	wantText(t, err, "evict 1 of them first")
	w.do(root, evict(last))
	w.do(root, evictKeepingOthers(ops))
	w.wantLimitWarning(root, "root has admitted or taken over 255 members")
}

// Each sponsor is replaced by a member that it admits, so the chain grows. The warnings begin at longChain links.
func TestLongChainIsReportedEarly(t *testing.T) {
	w, current := newWorld(t)
	var plan Plan
	for current.chain.Depth() < longChain {
		w.wantLimitWarning(current, "")
		previous := current
		current = w.admit(previous, fmt.Sprint("generation ", len(w.members)), token1)
		plan = w.do(founderKey, evictKeepingOthers(previous))
	}
	wantText(t, plan.Warnings, "fewer than 12 links", "g2g join --founder-key")
	w.wantLimitWarning(current, "fewer than 12 links")

	// With a new root, the network has a sponsor with a short chain again. Only the member with the long chain is
	// warned.
	w.wantLimitWarning(w.addRoot("next"), "")
	w.wantLimitWarning(current, "chain has 12 links")
}

// A warning says when no running member can issue tokens, or none can issue them with roles. A new root ends it.
func TestLossOfTheLastSponsorIsReported(t *testing.T) {
	w, root := newWorld(t)
	// db may not nominate. plain may nominate, but not grant roles.
	db, plain := w.host(root, "db"), w.admit(root, "plain", token1)
	w.setRoles(root, db, holds("db"), mayGrant(""))
	wantText(t, w.do(founderKey, evictKeepingOthers(root)).Warnings, "issue tokens with roles")
	w.stop(plain, 0)
	w.wantLimitWarning(db, "no running member has the right to issue tokens")
	next := w.addRoot("next")
	w.wantLimitWarning(db, "")
	if plan := w.do(founderKey, evict(plain)); len(plan.Warnings) > 0 {
		t.Errorf("warnings although %s remains: %q", next.name, plan.Warnings)
	}
}

// A root cannot evict or set roles in another root's branch. Its evictions warn that the member could join again there,
// unlike those of the founder key.
func TestRootCoversOnlyItsOwnBranch(t *testing.T) {
	w, root := newWorld(t)
	laptop, db, second := w.host(root, "laptop"), w.host(root, "db"), w.addRoot("second")
	for _, target := range []*member{root, db} {
		_, err := w.try(second, evict(target))
		wantText(t, err, "did not join through this node", "--founder-key")
		_, err = w.trySetRoles(second, RoleRequest{Peer: target.ID()})
		wantText(t, err, "did not join through this node", "--founder-key")
	}
	_, err := w.trySetRoles(db, RoleRequest{Peer: w.host(second, "app").ID()})
	wantText(t, err, "run this on second")
	wantText(t, w.do(root, evict(laptop)).Warnings, "could join again with a token from second")

	w.pod(w.standing(second), "pod")
	w.do(founderKey, evictKeepingOthers(second)) // its standing token stays valid
	wantText(t, w.do(root, evict(laptop)).Warnings, "could join again with a token from second")
	if plan := w.do(founderKey, evict(laptop)); len(plan.Warnings) > 0 {
		t.Errorf("warnings for the founder key: %q", plan.Warnings)
	}
}
