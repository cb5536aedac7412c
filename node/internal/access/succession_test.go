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

func TestWarningsOfFullTablesEndWithTheirSigner(t *testing.T) {
	for noun, fill := range map[string]func(*world, *member, int){"revocation records": (*world).fill, "grants": (*world).fillGrants} {
		w, root := newWorld(t)
		w.TableLimit = 16
		fill(w, root, 11)
		w.wantLimitWarning(root, "")
		fill(w, root, 12)
		w.wantLimitWarning(root, "stores 12 "+noun)
		next := w.addRoot("next")
		w.do(nil, Request{Peer: root.ID(), KeepOthers: true})
		w.wantLimitWarning(next, "")
	}
}

// The warning about a sponsor with many members comes before the limit at which it can no longer be retired.
func TestSponsorOfManyMembers(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", 1)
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
	_, err := w.try(root, Request{Peer: ops.ID(), KeepOthers: true})
	wantText(t, err, "evict 1 of them first")
	w.do(root, Request{Peer: last.ID()})
	w.do(root, Request{Peer: ops.ID(), KeepOthers: true})
	w.wantLimitWarning(root, "root has admitted or taken over 255 members")
}

func TestLongChainIsReportedEarly(t *testing.T) {
	w, current := newWorld(t)
	var plan Plan
	for current.chain.Depth() < longChain {
		w.wantLimitWarning(current, "")
		previous := current
		current = w.admit(previous, fmt.Sprint("generation ", len(w.members)), 1)
		plan = w.do(nil, Request{Peer: previous.ID(), KeepOthers: true})
	}
	wantText(t, plan.Warnings, "fewer than 12 links", "g2g join --founder-key")
	w.wantLimitWarning(current, "fewer than 12 links")
	w.wantLimitWarning(w.addRoot("next"), "")
	w.wantLimitWarning(current, "chain has 12 links")
}

func TestLossOfTheLastSponsorIsReported(t *testing.T) {
	w, root := newWorld(t)
	db, plain := w.host(root, "db"), w.admit(root, "plain", 1)
	w.setRoles(root, db, "db", "")
	wantText(t, w.do(nil, Request{Peer: root.ID(), KeepOthers: true}).Warnings, "issue tokens with roles")
	w.stop(plain, 0)
	w.wantLimitWarning(db, "no running member has the right to issue tokens")
	next := w.addRoot("next")
	w.wantLimitWarning(db, "")
	if plan := w.do(nil, Request{Peer: plain.ID()}); len(plan.Warnings) > 0 {
		t.Errorf("warnings although %s remains: %q", next.name, plan.Warnings)
	}
}

func TestRootCoversOnlyItsOwnBranch(t *testing.T) {
	w, root := newWorld(t)
	laptop, db, second := w.host(root, "laptop"), w.host(root, "db"), w.addRoot("second")
	for _, target := range []*member{root, db} {
		_, err := w.try(second, Request{Peer: target.ID()})
		wantText(t, err, "did not join through this node", "--founder-key")
		_, err = w.trySetRoles(second, RoleRequest{Peer: target.ID()})
		wantText(t, err, "did not join through this node", "--founder-key")
	}
	_, err := w.trySetRoles(db, RoleRequest{Peer: w.host(second, "app").ID()})
	wantText(t, err, "run this on second")
	wantText(t, w.do(root, Request{Peer: laptop.ID()}).Warnings, "could join again with a token from second")

	w.pod(w.standing(second), "pod")
	w.do(nil, Request{Peer: second.ID(), KeepOthers: true}) // its standing token stays valid
	wantText(t, w.do(root, Request{Peer: laptop.ID()}).Warnings, "could join again with a token from second")
	if plan := w.do(nil, Request{Peer: laptop.ID()}); len(plan.Warnings) > 0 {
		t.Errorf("warnings for the founder key: %q", plan.Warnings)
	}
}
