package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// After a partition, a node reaches only one peer and that peer's new accomplices. It withholds their broadcasts
// while it tries to catch up, but only until catchUpLimit.
func TestCatchUpAfterAPartition(t *testing.T) {
	nw := convergedNetwork(t, 4, 5, 10*time.Second)
	away, rogue := nw.nodes[1], nw.nodes[2]
	nw.partitioned = func(x, y *testNode) bool { return x == away || y == away }
	attackers := []*testNode{rogue}
	for _, name := range []string{"x", "y", "z"} {
		attackers = append(attackers, rogue.admitMember(name, pki.Server))
	}
	nw.advance(2 * awayAfter)
	rogue.step(func() { testutil.NoError(t, rogue.Broadcast(nw.now, "deploy", nil)) })

	// Now away reaches only the attackers, and each of them claims to have no records to pull.
	nw.partitioned = func(x, y *testNode) bool {
		return (x == away && !slices.Contains(attackers, y)) || (y == away && !slices.Contains(attackers, x))
	}
	for _, x := range attackers {
		away.step(func() { away.Receive(nw.now, x.ID(), x.Greeting(nw.now)) })
		away.step(func() { away.records.compareRecords(nw.now, nw.now, away.view.Get(x.ID()), Hashes{}) })
	}
	away.step(func() {
		away.Receive(nw.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: rogue.records.broadcasts.Missing(nil, nw.random)}})
	})
	// The first check comes before catchUpLimit, and the second after it.
	for _, want := range []int{0, 1} {
		nw.advance(catchUpLimit * 3 / 4)
		if got := away.deliveredBroadcasts(); len(got) != want {
			t.Errorf("delivered %q, want %d", got, want)
		}
	}
}

// Requirement B9: however long a node was away, a broadcast does not overtake the grants that preceded it.
func TestBroadcastsWaitForGrants(t *testing.T) {
	for _, away := range []time.Duration{0, 20 * time.Second, 2 * awayAfter} {
		nw, a, b := convergedPair(t)
		nw.partitioned = func(*testNode, *testNode) bool { return true }
		list := make([]pki.Grant, 300) // several pulls
		for i := range list {
			list[i] = pki.Grant{Chain: unknownID(i), Version: 1}
		}
		a.step(func() { testutil.NoError(t, a.SignGrants(nw.now, list...)) })
		nw.advance(away)
		nw.partitioned = func(*testNode, *testNode) bool { return false }
		a.step(func() { testutil.NoError(t, a.Broadcast(nw.now, "deploy", nil)) })
		// Stop at the moment of delivery, when b must already have all grants.
		for end := nw.now.Add(catchUpLimit); len(b.deliveredBroadcasts()) == 0 && nw.now.Before(end); {
			nw.advance(time.Millisecond)
		}
		if len(b.deliveredBroadcasts()) != 1 || len(b.records.grants.All()) != len(list) {
			t.Errorf("after %s away: delivered %q with %d grants, want one broadcast with %d",
				away, b.deliveredBroadcasts(), len(b.records.grants.All()), len(list))
		}
	}
}

// A broadcast arrives with a hash of grants that the node cannot pull. It is delivered after catchUpLimit anyway.
func TestPeerCannotHoldABroadcastForever(t *testing.T) {
	nw, a, b := convergedPair(t)
	nw.partitioned = func(*testNode, *testNode) bool { return true }
	a.step(func() { testutil.NoError(t, a.Broadcast(nw.now, "deploy", nil)) })
	nw.advance(time.Second)
	b.step(func() {
		b.Receive(nw.now, a.ID(), PushRequest{Hashes: Hashes{Grants: 7}, Records: Records{Broadcasts: a.records.broadcasts.All()}})
	})
	// The first check comes before catchUpLimit, and the second after it.
	for want := range 2 {
		nw.advance(catchUpLimit * 3 / 4)
		if len(b.deliveredBroadcasts()) != want {
			t.Errorf("delivered %q, want %d", b.deliveredBroadcasts(), want)
		}
	}
}

// A suspended process misses a grant. A request that waited in its socket has hashes from before that grant, so it
// must not end the catch-up, during which calls wait.
func TestCatchUpAfterASuspension(t *testing.T) {
	nw, a, b := convergedPair(t)
	queued := ExchangeRequest{Hashes: a.records.recordHashes()}
	machine := b.Machine
	nw.partitioned = func(*testNode, *testNode) bool { return true }
	nw.advance(100 * time.Millisecond)
	b.Machine = nil // suspends b: it keeps its state, but gets no turns
	a.grantRoles(a, web)
	nw.advance(20 * time.Second)

	// b resumes. It reads the old request, and its calls from before the suspension time out.
	b.Machine = machine
	nw.partitioned = func(*testNode, *testNode) bool { return false }
	b.step(func() {
		b.Receive(nw.now, a.ID(), queued)
		for id, c := range b.calls {
			if c.begun.Before(nw.now) {
				b.Fail(nw.now, id, Unanswered)
			}
		}
	})
	if at, all := b.Resumed(nw.now); !at.Equal(nw.now) || !all {
		t.Fatalf("Resumed after the suspension: got %s and %t, want %s and true", at, all, nw.now)
	}
	nw.advance(500 * time.Millisecond)
	if at, _ := b.Resumed(nw.now); !at.IsZero() || b.rolesOf(a) != web {
		t.Errorf("after the catch-up: Resumed returns %s and the roles are %q, want the zero time and %q", at, b.rolesOf(a), web)
	}
}

// A restarted node does not wait for a stopped peer that has been evicted, whether it learned of the eviction before
// it stopped or learns of it afterward.
func TestRestartDoesNotWaitForEvictedPeers(t *testing.T) {
	for _, evictedWhileStopped := range []bool{false, true} {
		nw := convergedNetwork(t, 1, 3, 10*time.Second)
		root, provider, evicted := nw.nodes[0], nw.nodes[1], nw.nodes[2].ID()
		nw.nodes[2].kill()
		if evictedWhileStopped {
			provider.kill()
		}
		root.planAndRule(RuleRequest{Peer: evicted})
		nw.advance(100 * time.Millisecond)
		provider.kill()
		provider.start()
		nw.advance(time.Second)
		if !provider.RolesSynchronized() {
			t.Errorf("roles are not synchronized a second after the restart (evicted while the node was stopped: %t)",
				evictedWhileStopped)
		}
	}
}

// Only the first node can be alone in its network. A root that was admitted later must catch up, even if it knows
// no address.
func TestLaterRootCatchesUpWithoutAddresses(t *testing.T) {
	nw, a, _ := convergedPair(t)
	for _, later := range []time.Duration{0, time.Second} {
		cfg := a.cfg
		cfg.Chain = testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, a.identity.Key(), startTime.Add(later)))
		m := testutil.Must(New(cfg, nw.now, Saved{}))
		if first := later == 0; m.CaughtUp(nw.now) != first || m.RolesSynchronized() != first {
			t.Errorf("a root admitted %s after the genesis: want CaughtUp and RolesSynchronized to be %t", later, first)
		}
	}
}
