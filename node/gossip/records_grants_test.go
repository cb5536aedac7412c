package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var web = testutil.Must(pki.NewRoles("web"))

func (tn *testNode) grantsTo(subject *testNode, held pki.Roles) {
	tn.step(func() {
		testutil.NoError(tn.nw.t, tn.SignGrants(tn.nw.now, pki.Grant{Chain: subject.chain.Hash(), Version: uint64(tn.nw.now.UnixMilli()), Roles: held}))
	})
}

func (tn *testNode) sees(subject *testNode) pki.Roles { return tn.Roles().Of(subject.chain).Roles }

// Grants that need several pulls are applied together or not at all.
func TestInterruptedPullOfGrants(t *testing.T) {
	nw, a, b := convergedPair(t)
	list := make([]pki.Grant, 300)
	for i := range list {
		list[i] = pki.Grant{Chain: nobody(i), Version: 1}
	}
	a.step(func() { testutil.NoError(t, a.SignGrants(nw.now, list...)) })
	nw.partitioned = func(*testNode, *testNode) bool { return b.sent["GrantsRequest"] >= 2 }
	nw.advance(10 * time.Second)
	if b.sent["GrantsRequest"] < 2 || len(b.records.grants.All()) > 0 {
		t.Fatalf("%d grants were applied after %d pulls", len(b.records.grants.All()), b.sent["GrantsRequest"])
	}
	nw.partitioned = func(*testNode, *testNode) bool { return false }
	if nw.advance(time.Minute); len(b.records.grants.All()) != len(list) {
		t.Errorf("%d grants were applied in the end", len(b.records.grants.All()))
	}
}

// A node that missed a removal is synchronized only once it has that removal, whichever peers it hears
// from first. If it reaches too few, it says that it uses the stored grants.
func TestRolesAreSynchronizedAfterAStart(t *testing.T) {
	for seed := range uint64(6) {
		nw := convergedNetwork(t, seed, 6, 10*time.Second)
		root, away, holder, isolated := nw.nodes[0], nw.nodes[1], nw.nodes[2], seed == 0
		root.grantsTo(holder, web)
		nw.advance(2 * saveSpacing)
		away.kill()
		nw.partitioned = func(x, y *testNode) bool { return (x == holder || y == holder) && x != away && y != away }
		stale := holder.records.grants.All()
		root.grantsTo(holder, pki.Roles{})
		nw.advance(time.Second)
		nw.partitioned = func(x, y *testNode) bool {
			return (x == away || y == away) && x != holder && y != holder || x != away && y != away
		}
		away.disk.Grants = nil
		if isolated {
			away.disk.Grants = stale
		}
		away.start()
		away.step(func() { away.TakeCallerGrants(nw.now, holder.ID(), stale) })
		if !isolated && away.sees(holder) == web {
			t.Fatal("a caller's grants count before the synchronization")
		}
		if nw.advance(3 * time.Second); !isolated {
			nw.partitioned = func(*testNode, *testNode) bool { return false }
		}
		began := nw.now
		for !away.RolesSynchronized() && nw.now.Sub(began) < catchUpLimit {
			nw.advance(10 * time.Millisecond)
		}
		warned := slices.ContainsFunc(away.events, func(n Notice) bool { return n.Kind == KindRoles && n.Severity == Warning })
		if !away.RolesSynchronized() || nw.now.Equal(began) || (away.sees(holder) == web) != isolated || isolated && !warned {
			t.Errorf("seed %d: after %s, synchronized %t, roles %q, warned %t", seed, nw.now.Sub(began), away.RolesSynchronized(), away.sees(holder), warned)
		}
	}
}

func TestSynchronizationOfSmallNetworks(t *testing.T) {
	nw := convergedNetwork(t, 1, 3, 10*time.Second)
	for running, want := range []time.Duration{catchUpLimit, catchUpLimit, 0} {
		for i, a := range nw.nodes {
			if a.kill(); i > 0 && i <= running {
				a.start()
			}
		}
		first := nw.nodes[0]
		first.start()
		if nw.advance(catchUpLimit / 2); first.RolesSynchronized() != (want == 0) {
			t.Errorf("with %d of 2 peers running, synchronized is %t", running, first.RolesSynchronized())
		}
	}
}

func TestChangeOfRolesIsReported(t *testing.T) {
	nw := convergedNetwork(t, 1, 3, 2*catchUpLimit)
	nw.nodes[0].grantsTo(nw.nodes[1], web)
	nw.advance(time.Second)
	for i, want := range []string{"now holds web", "this node now holds web", "now holds web"} {
		got := slices.DeleteFunc(nw.nodes[i].events, func(n Notice) bool { return n.Kind != KindRoles })
		if len(got) != 1 || got[0].Detail != want+"; signed by n00 ("+nw.nodes[0].ID().Short()+")" {
			t.Errorf("node %d reports %+v", i, got)
		}
	}
}

func TestSynchronizationNeedsEveryTable(t *testing.T) {
	for first := range accessKinds {
		nw := convergedNetwork(t, 1, 2, 10*time.Second)
		a, peer := nw.nodes[0], nw.nodes[1].ID()
		a.kill()
		a.start()
		for i, kind := range slices.Concat(accessKinds[first:], accessKinds[:first]) {
			if a.records.syncedWith(nw.now, nw.now, peer, kind); a.RolesSynchronized() != (i == len(accessKinds)-1) {
				t.Errorf("after %d tables, synchronized is %t", i+1, a.RolesSynchronized())
			}
		}
	}
}

// A vouch discards only what was signed during the latest eviction, so the next one must find nothing.
func TestSecondVouchRevivesNoDiscardedGrant(t *testing.T) {
	nw, root, signer := convergedPair(t)
	child := signer.admits("child", pki.Server)
	root.step(func() {
		testutil.NoError(t, root.SignGrants(nw.now, pki.Grant{Chain: signer.chain.Hash(), Version: 1, MayGrant: web}))
	})
	for round := range 2 {
		nw.partitioned = func(x, y *testNode) bool { return x == root || y == root }
		root.rules(RuleRequest{Peer: signer.ID()})
		if nw.advance(5 * time.Second); round == 0 {
			signer.grantsTo(child, web)
			signer.grantsTo(signer, web)
		}
		nw.advance(5 * time.Second)
		root.rules(RuleRequest{Peer: signer.ID(), Vouch: true})
		nw.partitioned = func(*testNode, *testNode) bool { return false }
		if nw.advance(2 * time.Minute); len(root.records.grants.All()) != 3 || root.sees(child) == web || root.sees(signer) == web {
			t.Errorf("after vouch %d, %d grants give %q and %q", round+1, len(root.records.grants.All()), root.sees(child), root.sees(signer))
		}
	}
}

// An issuer finds that a token with an expiring grant has a member, as after a rollback or a restore.
func TestIssuerKeepsTheGrantOfAUsedToken(t *testing.T) {
	nw, a, b := convergedPair(t)
	token, _ := b.chain.Token(1)
	g := pki.Grant{Signer: a.identity.Key(), Token: token, Version: pki.Ruling{}.Next(nw.now), Until: nw.now.Unix()}
	a.step(func() { testutil.NoError(t, a.SignGrants(nw.now, g)) })
	nw.advance(2 * time.Minute)
	// A later version would override a removal that the issuer has lost.
	if held := b.Roles().Held(g); held.Until != 0 || held.Version != g.Version+1 {
		t.Errorf("the grant %+v became %+v", g, held.Grant)
	}
}
