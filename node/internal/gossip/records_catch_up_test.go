package gossip

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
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
		root.planAndSign(RevocationRequest{Peer: evicted})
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

// warnedOfStaleGrants reports whether the node has warned that it stopped waiting for its peers.
func (tn *testNode) warnedOfStaleGrants() bool {
	return slices.ContainsFunc(tn.events, func(n Event) bool { return strings.HasPrefix(n.Detail, "synchronized grants with only") })
}

// restartTogether stops all the nodes, and then starts them at the same moment.
func restartTogether(nodes []*testNode) {
	for _, tn := range nodes {
		tn.kill()
	}
	for _, tn := range nodes {
		tn.start()
	}
}

// holdingCalls returns a condition for waitFor, which is met once none of the nodes makes calls wait.
func holdingCalls(nodes []*testNode) func() string {
	return func() string {
		for _, tn := range nodes {
			if !tn.records.catchUp.resumed.IsZero() {
				return tn.name + " has not caught up"
			}
		}
		return ""
	}
}

// expectPromptCatchUp checks that the nodes catch up within limit, and without a warning.
func (nw *testNetwork) expectPromptCatchUp(nodes []*testNode, limit time.Duration) {
	nw.t.Helper()
	nw.waitFor(limit, holdingCalls(nodes))
	if i := slices.IndexFunc(nodes, (*testNode).warnedOfStaleGrants); i >= 0 {
		nw.t.Errorf("%s warned of stale grants, want no warning", nodes[i].name)
	}
}

// networkWithRole returns a converged network of servers in which the last one holds the role web.
func networkWithRole(t *testing.T, servers int) *testNetwork {
	nw := convergedNetwork(t, 1, servers, 10*time.Second)
	nw.nodes[0].grantRoles(nw.nodes[servers-1], web)
	nw.advance(time.Second)
	return nw
}

// A role is removed while its provider restarts, and another server has stopped. However short the gap, no call starts
// before the removal has arrived. Only after a long gap do calls also wait for the stopped server.
func TestCatchUpAfterARestartInPlace(t *testing.T) {
	for _, gap := range []time.Duration{time.Second, records.SuspendedAfter + time.Second} {
		nw := networkWithRole(t, 4)
		root, provider, stopped, holder := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
		stopped.kill()
		provider.kill()
		provider.disk.CaughtUpAt = nw.now
		root.grantRoles(holder, pki.Roles{})
		nw.advance(gap)

		provider.start()
		for end := nw.now.Add(records.BriefCatchUp); !provider.RolesSynchronized() && nw.now.Before(end); {
			nw.advance(time.Millisecond)
		}

		if released, want := provider.RolesSynchronized(), gap <= records.SuspendedAfter; released != want {
			t.Errorf("after a gap of %s: got calls released %t, want %t", gap, released, want)
		}
		if roles := provider.rolesOf(holder); !roles.IsZero() || provider.warnedOfStaleGrants() {
			t.Errorf("after a gap of %s: got the roles %q and warned %t, want neither", gap, roles, provider.warnedOfStaleGrants())
		}
	}
}

// absences are the ways in which servers can be away together. Each function returns the one that brings them back.
var absences = map[string]func(nodes []*testNode) (end func()){
	"stopped": func(nodes []*testNode) func() {
		for _, tn := range nodes {
			tn.kill()
		}
		return func() { restartTogether(nodes) }
	},
	"suspended": func(nodes []*testNode) func() {
		machines := lists.Map(nodes, func(tn *testNode) *Machine { return tn.Machine })
		for _, tn := range nodes {
			tn.Machine = nil
		}
		return func() {
			for i, tn := range nodes {
				tn.Machine = machines[i]
				tn.step(func() {
					tn.tick(tn.nw.now)
					for _, id := range slices.Sorted(maps.Keys(tn.calls)) {
						tn.Fail(tn.nw.now, id, Unanswered)
					}
				})
			}
		}
	},
}

// Four servers miss the removal of a role, and return while the root cannot be reached. They wait for it, and warn
// if it does not answer in time.
func TestServersThatWereAwayTogetherAreNoWitnesses(t *testing.T) {
	for name, beginAbsence := range absences {
		for _, rootAnswers := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, root answers %t", name, rootAnswers), func(t *testing.T) {
				nw := networkWithRole(t, 5)
				root, away, holder := nw.nodes[0], nw.nodes[1:], nw.nodes[4]
				endAbsence := beginAbsence(away)
				root.grantRoles(holder, pki.Roles{})
				nw.advance(20 * time.Second)
				nw.partitioned = func(x, y *testNode) bool { return x == root || y == root }
				endAbsence()
				nw.advance(2 * time.Second)
				for _, tn := range away {
					if at, _ := tn.Resumed(nw.now); at.IsZero() {
						t.Errorf("%s released its calls, want it to wait for the root", tn.name)
					}
				}
				if rootAnswers {
					nw.partitioned = func(*testNode, *testNode) bool { return false }
				}
				nw.waitFor(catchUpLimit, holdingCalls(away))
				for _, tn := range away {
					removed, warned := tn.rolesOf(holder).IsZero(), tn.warnedOfStaleGrants()
					if removed != rootAnswers || warned == rootAnswers {
						t.Errorf("%s: got removed %t and warned %t, want %t and %t", tn.name, removed, warned, rootAnswers, !rootAnswers)
					}
				}
			})
		}
	}
}

// The same holds for an eviction in a network without grants: the evicted member's broadcast is not delivered.
func TestServersThatWereAwayTogetherHoldBroadcasts(t *testing.T) {
	nw := convergedNetwork(t, 1, 5, 10*time.Second)
	root, away, evicted := nw.nodes[0], nw.nodes[1:], nw.nodes[4]
	endAbsence := absences["stopped"](away)
	root.planAndSign(RevocationRequest{Peer: evicted.identity.ID()})
	nw.advance(time.Second)
	nw.partitioned = func(x, y *testNode) bool { return x == root || y == root }
	endAbsence()
	nw.advance(time.Second)
	evicted.step(func() { testutil.NoError(t, evicted.Broadcast(nw.now, "deploy", nil)) })
	nw.advance(time.Second)
	nw.partitioned = func(*testNode, *testNode) bool { return false }
	nw.advance(2 * catchUpLimit)
	for _, tn := range away[:3] {
		if got := tn.deliveredBroadcasts(); len(got) > 0 {
			t.Errorf("%s delivered %q from an evicted member, want nothing", tn.name, got)
		}
	}
}

// Servers that have stopped waiting for a missing one are no witnesses at first. Later they are, because it may never
// return.
func TestServersThatGaveUpBecomeWitnessesLater(t *testing.T) {
	nw := networkWithRole(t, 5)
	nw.nodes[0].kill()
	restartTogether(nw.nodes[1:])
	nw.advance(catchUpLimit + 2*time.Second)
	early := nw.nodes[1]
	restartTogether([]*testNode{early})
	nw.advance(catchUpLimit / 2)
	if early.RolesSynchronized() {
		t.Error("peers that had just given up confirmed a catch-up, want a wait")
	}
	nw.advance(catchUpLimit + awayAfter)
	late := nw.nodes[2:3]
	late[0].events = nil
	restartTogether(late)
	nw.expectPromptCatchUp(late, time.Second)
}

// A server that is cut off stops being a witness before its next contact, since its first request may be all that a
// peer sees.
func TestServerThatWasCutOffIsNoWitness(t *testing.T) {
	nw, a, _ := convergedPair(t)
	nw.partitioned = func(*testNode, *testNode) bool { return true }
	for _, want := range []bool{false, true} {
		nw.advance(awayAfter * 3 / 4)
		if got := a.records.catchUp.returning(nw.now); got != want {
			t.Errorf("returning: got %t, want %t", got, want)
		}
	}
}

// A pull that was answered before a peer became a witness does not confirm what the peer has announced since.
func TestWitnessConfirmsOnlyItsLatestRecords(t *testing.T) {
	nw := networkWithRole(t, 3)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	restartTogether([]*testNode{a})
	a.records.noteReturning(nw.now, peer, false)
	a.records.pullsFrom(peer, Grants).lacking = 7
	for _, kind := range accessKinds {
		a.records.syncedWith(nw.now, nw.now, peer, kind)
	}
	if _, pending := a.records.catchUp.pending[peer]; !pending {
		t.Error("the peer has confirmed, want it pending until its grants have been pulled")
	}
}

// Servers that restart together neither wait nor warn if they hear from everyone, or from enough that stayed up.
func TestRestartsThatNeedNoWait(t *testing.T) {
	for name, c := range map[string]struct{ servers, gone, restarted int }{
		"a small network":                {servers: 5, restarted: 5},
		"more servers than active peers": {servers: MaxActive + 8, restarted: MaxActive + 8},
		"two stay up and one is gone":    {servers: 7, gone: 1, restarted: 4},
		"half restart and many are gone": {servers: 16, gone: 4, restarted: 6},
	} {
		t.Run(name, func(t *testing.T) {
			nw := networkWithRole(t, c.servers)
			for _, tn := range nw.nodes[:c.gone] {
				tn.kill()
			}
			restarted := nw.nodes[c.gone:][:c.restarted]
			restartTogether(restarted)
			nw.expectPromptCatchUp(restarted, time.Second)
		})
	}
}

// Each server restarts as soon as the one before it has caught up, and needs that one as a witness.
func TestRollingRestartNeedsNoWait(t *testing.T) {
	nw := networkWithRole(t, 5)
	nw.nodes[0].kill() // it never returns, so no node hears from all
	for i := 1; i < len(nw.nodes); i++ {
		restartTogether(nw.nodes[i : i+1])
		nw.expectPromptCatchUp(nw.nodes[i:i+1], time.Second)
	}
}

// Every member of a new network has just started. Each is introduced to those before it.
func TestNewNetworkNeedsNoWait(t *testing.T) {
	nw := newNetwork(t, 1)
	root := nw.addNode("root", nil, pki.Server)
	for i := range 12 {
		tn := nw.addNode(fmt.Sprintf("n%02d", i), root, pki.Server)
		tn.step(func() { tn.Introduce(nw.now, root.ID(), root.Introduction(tn.ID())) })
		restartTogether([]*testNode{tn}) // as after g2g join, it starts with those addresses
		nw.advance(20 * time.Millisecond)
	}
	nw.expectPromptCatchUp(nw.nodes, time.Second)
}

// restartBeside restarts a provider in place, while the callers are suspended and accept no connections.
func (nw *testNetwork) restartBeside(provider *testNode, callers ...*testNode) {
	for _, caller := range callers {
		caller.step(func() { caller.Suspend(nw.now) })
		caller.overwhelmed = true
	}
	provider.disk.CaughtUpAt = nw.now
	provider.start()
	nw.advance(records.BriefCatchUp / 4)
}

// showRecords has suspended nodes show their records twice. The first round may only introduce them.
func (nw *testNetwork) showRecords(provider *testNode, callers ...*testNode) {
	for range 2 {
		for _, caller := range callers {
			caller.step(func() { caller.ShowRecords(nw.now, []pki.ID{provider.ID()}) })
		}
		nw.advance(records.BriefCatchUp / 4)
	}
}

// Callers that wait for their last calls before a restart end the catch-up of the provider that holds those calls, but only
// if it has all of their records.
func TestSuspendedCallersShowTheirRecords(t *testing.T) {
	for _, missesRemoval := range []bool{false, true} {
		nw := networkWithRole(t, 3)
		root, provider, holder := nw.nodes[0], nw.nodes[1], nw.nodes[2]
		provider.kill()
		if missesRemoval {
			root.grantRoles(holder, pki.Roles{})
		}
		nw.advance(time.Second)
		nw.restartBeside(provider, root, holder)
		if provider.RolesSynchronized() || !provider.LastAwaited().IsZero() {
			t.Fatalf("got calls released %t and the last peer %v, want a wait for both", provider.RolesSynchronized(), provider.LastAwaited())
		}

		nw.showRecords(provider, root, holder)
		hasAllRecords := provider.rolesOf(holder).IsZero() == missesRemoval
		if released := provider.RolesSynchronized(); released != hasAllRecords {
			t.Errorf("with a missed removal %t: got calls released %t, want %t", missesRemoval, released, hasAllRecords)
		}
	}
}

// A suspended node receives no new records, so it cannot confirm that there are none.
func TestSuspendedCallersAreNoWitnesses(t *testing.T) {
	nw := networkWithRole(t, catchUpQuorum+2)
	slow, provider, callers := nw.nodes[0], nw.nodes[1], nw.nodes[2:]
	slow.overwhelmed = true
	nw.partitioned = func(x, y *testNode) bool { return x == slow || y == slow }
	provider.kill()
	nw.restartBeside(provider, callers...)

	nw.showRecords(provider, callers...)
	if provider.RolesSynchronized() || provider.LastAwaited() != slow.ID() {
		t.Errorf("got calls released %t and the last peer %v, want a wait for %v", provider.RolesSynchronized(), provider.LastAwaited(), slow.ID())
	}
}
