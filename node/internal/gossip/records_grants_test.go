package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var web = testutil.Must(pki.NewRoles("web"))

// grantRoles signs a grant that sets the roles of subject.
func (tn *testNode) grantRoles(subject *testNode, held pki.Roles) {
	tn.step(func() {
		testutil.NoError(tn.nw.t, tn.SignGrants(tn.nw.now, pki.Grant{Chain: subject.chain.Hash(), Version: uint64(tn.nw.now.UnixMilli()), Roles: held}))
	})
}

// rolesOf returns the roles that this node believes subject to hold.
func (tn *testNode) rolesOf(subject *testNode) pki.Roles { return tn.Roles().Of(subject.chain).Roles }

// Grants that need several pulls are applied together or not at all. An attacker could otherwise interrupt the pulls,
// and leave a node with a grant but without the one that overrides it.
func TestInterruptedPullOfGrants(t *testing.T) {
	nw, a, b := convergedPair(t)
	list := make([]pki.Grant, 300)
	for i := range list {
		list[i] = pki.Grant{Chain: unknownID(i), Version: 1}
	}
	a.step(func() { testutil.NoError(t, a.SignGrants(nw.now, list...)) })
	// The network fails as soon as b sends its second pull.
	nw.partitioned = func(*testNode, *testNode) bool { return b.sent["GrantsRequest"] >= 2 }
	nw.advance(10 * time.Second)
	if b.sent["GrantsRequest"] < 2 || len(b.records.grants.All()) > 0 {
		t.Fatalf("%d grants were applied after %d pulls, want 0 after at least 2",
			len(b.records.grants.All()), b.sent["GrantsRequest"])
	}
	nw.partitioned = func(*testNode, *testNode) bool { return false }
	nw.advance(time.Minute)
	if len(b.records.grants.All()) != len(list) {
		t.Errorf("%d grants were applied after the partition, want %d", len(b.records.grants.All()), len(list))
	}
}

// A node that missed the removal of a role is synchronized only once it has that removal, whichever peers it reaches
// first. If it reaches too few, as with seed 0, it warns that it uses the stored grants.
func TestRolesAreSynchronizedAfterAStart(t *testing.T) {
	for seed := range uint64(6) {
		nw := convergedNetwork(t, seed, 6, 10*time.Second)
		root, away, holder := nw.nodes[0], nw.nodes[1], nw.nodes[2]
		isolated := seed == 0 // away never reaches a peer other than holder
		root.grantRoles(holder, web)
		nw.advance(2 * saveSpacing)

		// Remove the role while away is stopped and holder is cut off. Then let away reach only holder.
		away.kill()
		nw.partitioned = func(x, y *testNode) bool { return (x == holder || y == holder) && x != away && y != away }
		stale := holder.records.grants.All()
		root.grantRoles(holder, pki.Roles{})
		nw.advance(time.Second)
		nw.partitioned = func(x, y *testNode) bool {
			return ((x == away || y == away) && x != holder && y != holder) || (x != away && y != away)
		}

		// Unless it is isolated, away starts without grants, so only holder could give it the stale one.
		away.disk.Grants = nil
		if isolated {
			away.disk.Grants = stale
		}
		away.start()
		away.step(func() { away.TakeCallerGrants(nw.now, holder.ID(), stale) })
		if !isolated && away.rolesOf(holder) == web {
			t.Fatal("a caller's grants count before the synchronization")
		}
		nw.advance(3 * time.Second)
		if !isolated {
			nw.partitioned = func(*testNode, *testNode) bool { return false }
		}
		began := nw.now
		for !away.RolesSynchronized() && nw.now.Sub(began) < catchUpLimit {
			nw.advance(10 * time.Millisecond)
		}
		warned := slices.ContainsFunc(away.events, func(n Event) bool { return n.Kind == KindRoles && n.Severity == Warning })
		if !away.RolesSynchronized() || nw.now.Equal(began) || (away.rolesOf(holder) == web) != isolated || isolated && !warned {
			t.Errorf("seed %d: after %s, got synchronized %t, roles %q and warned %t; want a wait, and the old role with a warning: %t",
				seed, nw.now.Sub(began), away.RolesSynchronized(), away.rolesOf(holder), warned, isolated)
		}
	}
}

// In a network of three, a restarted node is synchronized before catchUpLimit only if both of its peers are running.
func TestSynchronizationOfSmallNetworks(t *testing.T) {
	nw := convergedNetwork(t, 1, 3, 10*time.Second)
	// The index is the number of peers that are running.
	for running, wantWait := range []time.Duration{catchUpLimit, catchUpLimit, 0} {
		for i, a := range nw.nodes {
			a.kill()
			if i > 0 && i <= running {
				a.start()
			}
		}
		first := nw.nodes[0]
		first.start()
		nw.advance(catchUpLimit / 2)
		if first.RolesSynchronized() != (wantWait == 0) {
			t.Errorf("with %d of 2 peers running, RolesSynchronized: got %t, want %t",
				running, first.RolesSynchronized(), wantWait == 0)
		}
	}
}

// The root gives a role to the second node. Each of the three nodes emits one event that names the role and the
// signer.
func TestChangeOfRolesIsReported(t *testing.T) {
	nw := convergedNetwork(t, 1, 3, 2*catchUpLimit)
	nw.nodes[0].grantRoles(nw.nodes[1], web)
	nw.advance(time.Second)
	for i, want := range []string{"now holds web", "this node now holds web", "now holds web"} {
		got := slices.DeleteFunc(nw.nodes[i].events, func(n Event) bool { return n.Kind != KindRoles })
		if len(got) != 1 || got[0].Detail != want+"; signed by n00 ("+nw.nodes[0].ID().Short()+")" {
			t.Errorf("node %d: got the events %+v, want one with %q and the signer", i, got, want)
		}
	}
}

// A restarted node is synchronized only once its peer has confirmed every table of access records, whichever comes
// last.
func TestSynchronizationNeedsEveryTable(t *testing.T) {
	for first := range accessKinds {
		nw := convergedNetwork(t, 1, 2, 10*time.Second)
		a, peer := nw.nodes[0], nw.nodes[1].ID()
		a.kill()
		a.start()
		for i, kind := range slices.Concat(accessKinds[first:], accessKinds[:first]) {
			a.records.syncedWith(nw.now, nw.now, peer, kind)
			if a.RolesSynchronized() != (i == len(accessKinds)-1) {
				t.Errorf("after %d of %d tables, RolesSynchronized is %t, want true only after all",
					i+1, len(accessKinds), a.RolesSynchronized())
			}
		}
	}
}

// A vouch discards the grants that the member signed during its latest eviction. A second eviction and vouch must
// not bring back those from the first.
func TestSecondVouchRevivesNoDiscardedGrant(t *testing.T) {
	nw, root, signer := convergedPair(t)
	child := signer.admitMember("child", pki.Server)
	root.step(func() {
		testutil.NoError(t, root.SignGrants(nw.now, pki.Grant{Chain: signer.chain.Hash(), Version: 1, MayGrant: web}))
	})
	for round := range 2 {
		// The root is cut off, so the signer does not learn of its eviction and can still sign.
		nw.partitioned = func(x, y *testNode) bool { return x == root || y == root }
		root.planAndSign(RevocationRequest{Peer: signer.ID()})
		nw.advance(5 * time.Second)
		if round == 0 {
			signer.grantRoles(child, web)
			signer.grantRoles(signer, web)
		}
		nw.advance(5 * time.Second)
		root.planAndSign(RevocationRequest{Peer: signer.ID(), Vouch: true})
		nw.partitioned = func(*testNode, *testNode) bool { return false }
		nw.advance(2 * time.Minute)
		// The root holds its own grant and the signer's two, which must give no role.
		if len(root.records.grants.All()) != 3 || root.rolesOf(child) == web || root.rolesOf(signer) == web {
			t.Errorf("after vouch %d: got %d grants and the roles %q and %q, want 3 grants and no role web",
				round+1, len(root.records.grants.All()), root.rolesOf(child), root.rolesOf(signer))
		}
	}
}

// An issuer finds that a token with an expiring grant has been used, as after a restore. It makes the
// grant permanent.
func TestIssuerKeepsTheGrantOfAUsedToken(t *testing.T) {
	nw, a, b := convergedPair(t)
	token, _ := b.chain.Token(1) // the token with which a admitted b
	g := pki.Grant{Signer: a.identity.Key(), Token: token, Version: pki.Revocation{}.Next(nw.now), Until: nw.now.Unix()}
	a.step(func() { testutil.NoError(t, a.SignGrants(nw.now, g)) })
	nw.advance(2 * time.Minute)
	// A later version would override a removal that the issuer has lost.
	if held := b.Roles().Held(g); held.Until != 0 || held.Version != g.Version+1 {
		t.Errorf("the grant %+v became %+v, want the next version without an expiry", g, held.Grant)
	}
}
