package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var web = testutil.Must(pki.NewRoles("web"))

func (a *actor) grantsTo(subject *actor, held pki.Roles) {
	a.do(func() {
		testutil.NoError(a.w.t, a.SignGrants(a.w.now, pki.Grant{Chain: subject.chain.Hash(), Version: uint64(a.w.now.UnixMilli()), Roles: held}))
	})
}

func (a *actor) sees(subject *actor) pki.Roles { return a.Roles().Of(subject.chain).Roles }

// Grants that need several pulls are applied together or not at all.
func TestInterruptedPullOfGrants(t *testing.T) {
	w, a, b := pair(t)
	list := make([]pki.Grant, 300)
	for i := range list {
		list[i] = pki.Grant{Chain: nobody(i), Version: 1}
	}
	a.do(func() { testutil.NoError(t, a.SignGrants(w.now, list...)) })
	w.cut = func(*actor, *actor) bool { return b.sent["GrantsRequest"] >= 2 }
	w.run(10 * time.Second)
	if b.sent["GrantsRequest"] < 2 || len(b.grants.All()) > 0 {
		t.Fatalf("%d grants were applied after %d pulls", len(b.grants.All()), b.sent["GrantsRequest"])
	}
	w.cut = func(*actor, *actor) bool { return false }
	if w.run(time.Minute); len(b.grants.All()) != len(list) {
		t.Errorf("%d grants were applied in the end", len(b.grants.All()))
	}
}

// A node that missed a removal is synchronized only once it has that removal, whichever peers it hears
// from first. If it reaches too few, it says that it uses the stored grants.
func TestRolesAreSynchronizedAfterAStart(t *testing.T) {
	for seed := range uint64(6) {
		w := settled(t, seed, 6, 10*time.Second)
		root, away, holder, isolated := w.nodes[0], w.nodes[1], w.nodes[2], seed == 0
		root.grantsTo(holder, web)
		w.run(2 * saveSpacing)
		away.kill()
		w.cut = func(x, y *actor) bool { return (x == holder || y == holder) && x != away && y != away }
		stale := holder.grants.All()
		root.grantsTo(holder, pki.Roles{})
		w.run(time.Second)
		w.cut = func(x, y *actor) bool {
			return (x == away || y == away) && x != holder && y != holder || x != away && y != away
		}
		away.disk.Grants = nil
		if isolated {
			away.disk.Grants = stale
		}
		away.start()
		away.do(func() { away.TakeCallerGrants(w.now, holder.ID(), stale) })
		if !isolated && away.sees(holder) == web {
			t.Fatal("a caller's grants count before the synchronization")
		}
		if w.run(3 * time.Second); !isolated {
			w.cut = func(*actor, *actor) bool { return false }
		}
		began := w.now
		for !away.RolesSynchronized() && w.now.Sub(began) < catchUpLimit {
			w.run(10 * time.Millisecond)
		}
		warned := slices.ContainsFunc(away.notices, func(n Notice) bool { return n.Kind == KindRoles && n.Severity == Warning })
		if !away.RolesSynchronized() || w.now.Equal(began) || (away.sees(holder) == web) != isolated || isolated && !warned {
			t.Errorf("seed %d: after %s, synchronized %t, roles %q, warned %t", seed, w.now.Sub(began), away.RolesSynchronized(), away.sees(holder), warned)
		}
	}
}

func TestSynchronizationOfSmallNetworks(t *testing.T) {
	w := settled(t, 1, 3, 10*time.Second)
	for running, want := range []time.Duration{catchUpLimit, catchUpLimit, 0} {
		for i, a := range w.nodes {
			if a.kill(); i > 0 && i <= running {
				a.start()
			}
		}
		first := w.nodes[0]
		first.start()
		if w.run(catchUpLimit / 2); first.RolesSynchronized() != (want == 0) {
			t.Errorf("with %d of 2 peers running, synchronized is %t", running, first.RolesSynchronized())
		}
	}
}

func TestChangeOfRolesIsReported(t *testing.T) {
	w := settled(t, 1, 3, 2*catchUpLimit)
	w.nodes[0].grantsTo(w.nodes[1], web)
	w.run(time.Second)
	for i, want := range []string{"now holds web", "this node now holds web", "now holds web"} {
		got := slices.DeleteFunc(w.nodes[i].notices, func(n Notice) bool { return n.Kind != KindRoles })
		if len(got) != 1 || got[0].Detail != want {
			t.Errorf("node %d reports %+v", i, got)
		}
	}
}

func TestSynchronizationNeedsBothTables(t *testing.T) {
	for _, first := range []RecordKind{Rulings, Grants} {
		w := settled(t, 1, 2, 10*time.Second)
		a, peer := w.nodes[0], w.nodes[1].ID()
		a.kill()
		a.start()
		for i, kind := range []RecordKind{first, Rulings + Grants - first} {
			if a.records[kind].synced(w.now, peer, true); a.RolesSynchronized() != (i == 1) {
				t.Errorf("after %d tables, synchronized is %t", i+1, a.RolesSynchronized())
			}
		}
	}
}
