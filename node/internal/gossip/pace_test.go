package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

const (
	untilIdle = calmAfter + 30*time.Second // long enough for an unchanged network to become idle
	slowPace  = 30 * time.Second           // an interval that makes a member quiet
)

// addMember adds and introduces a member with the given interval (0 for a second), whose member record omits the
// feature flags in lacks.
func (nw *testNetwork) addMember(mode pki.Mode, interval time.Duration, lacks uint32) *testNode {
	first := nw.nodes[0]
	tn := nw.addNode(fmt.Sprint("m", len(nw.nodes)), first, mode)
	tn.kill()
	tn.interval, tn.lacks = interval, lacks
	tn.start()
	tn.step(func() { tn.Introduce(nw.now, first.ID(), []*view.MemberRecord{first.MemberRecord()}) })
	return tn
}

func countIdle(nodes []*testNode) int {
	return lists.Count(nodes, func(tn *testNode) bool { return tn.idle(tn.nw.now) })
}

// expectNoAlarms stops the test if any node has ever marked a peer late or dead.
func (nw *testNetwork) expectNoAlarms() {
	nw.t.Helper()
	for _, tn := range nw.nodes {
		if i := slices.IndexFunc(tn.events, func(n Event) bool { return n.Kind == KindDead || n.Kind == KindLate }); i >= 0 {
			nw.t.Fatalf("%s marked a peer late or dead: %+v", tn.name, tn.events[i])
		}
	}
}

// Each case adds a member to an idle network, or changes one. The network becomes idle again unless some member's
// failure would show only in heartbeat ages. A quiet member is one that has asked to be called rarely.
func TestWhichMembersPreventIdling(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		add  func(*testNetwork)
		idle bool
	}{
		// The last two arguments of addMember are the interval (0 for a second) and the feature flags to omit.
		"a client":       {func(nw *testNetwork) { nw.addMember(pki.Client, 0, 0) }, true},
		"a quiet client": {func(nw *testNetwork) { nw.addMember(pki.Client, slowPace, 0) }, true},
		"a quiet server": {func(nw *testNetwork) { nw.addMember(pki.Server, slowPace, 0) }, true},
		"a client of a quiet server": {func(nw *testNetwork) {
			server, client := nw.addMember(pki.Server, slowPace, 0), nw.addMember(pki.Client, 0, 0)
			nw.advance(5 * time.Second)
			client.step(func() { client.join(nw.now, server.ID()) })
		}, true},
		"a restart with a long period": {func(nw *testNetwork) {
			tn := nw.nodes[1]
			tn.stop()
			tn.start()
			tn.cfg.Period = slowPace
			tn.step(func() { testutil.NoError(nw.t, tn.publish(nw.now)) })
		}, true},
		"a slow server":             {func(nw *testNetwork) { nw.addMember(pki.Server, 3*time.Second, 0) }, false},
		"a server that cannot idle": {func(nw *testNetwork) { nw.addMember(pki.Server, 0, view.FeatureIdle) }, false},
		"a client that cannot idle": {func(nw *testNetwork) { nw.addMember(pki.Client, 0, view.FeatureIdle) }, false},
		"a strict server":           {func(nw *testNetwork) { nw.nodes[0].cfg.Strict = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			nw := convergedNetwork(t, 1, 8, untilIdle)
			c.add(nw)
			nw.advance(3 * time.Minute)
			if n := countIdle(nw.nodes[:8]); (c.idle && n != 8) || (!c.idle && n != 0) {
				t.Errorf("%d of 8 nodes are idle; want the network idle: %t", n, c.idle)
			}
			nw.expectNoAlarms()
		})
	}
}

// In a long-running network, some member is always renewing its hash chain or certificate. The new member record
// reaches every node without ending its idle state.
func TestRenewalsWakeNobody(t *testing.T) {
	nw := convergedNetwork(t, 1, 8, untilIdle)
	a, b := nw.nodes[0], nw.nodes[1]
	a.step(func() { testutil.NoError(t, a.newIncarnation(nw.now)) })
	b.step(func() { testutil.Must(b.Rotate(nw.now)) })
	nw.advance(3 * time.Second)
	for _, tn := range nw.nodes[2:] {
		if !tn.idle(nw.now) || tn.Held(a.ID()).MemberRecord != a.MemberRecord() || tn.Held(b.ID()).MemberRecord != b.MemberRecord() {
			t.Errorf("%s is no longer idle, or lacks a renewed member record (idle: %t)", tn.name, tn.idle(nw.now))
		}
	}
}

// A false suspicion reaches every member, but keeps the network from idling only briefly.
func TestRefutedSuspicionIsNoChange(t *testing.T) {
	nw := convergedNetwork(t, 1, 8, untilIdle)
	reporter, suspect := nw.nodes[0], nw.nodes[1]
	reporter.step(func() {
		detectorHost{reporter.Machine}.Suspect(nw.now, nw.nodes[2].ID(), []Hint{liveness.HintOf(reporter.Held(suspect.ID()), true)})
	})
	nw.advance(time.Second)
	if reporter.idle(nw.now) {
		t.Error("the reporter is idle during a suspicion")
	}
	nw.advance(doubtLasts + time.Second)
	if n := countIdle(nw.nodes); n != len(nw.nodes) {
		t.Errorf("%d of %d nodes are idle after the refutation", n, len(nw.nodes))
	}
	nw.expectNoAlarms()
}

// The servers of an idle network detect a partition within 25 s, and a client does within a minute. All members of the
// far side appear to have gone silent at about the same time, and are later reported as missing.
func TestPartitionOfAnIdleNetwork(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := range uint64(testenv.ByTier(0, 1, 9)) {
		nw := convergedNetwork(t, seed, 24, untilIdle)
		client := nw.addMember(pki.Client, 0, 0)
		nw.advance(2 * time.Minute)
		near, far := nw.nodes[:4+8*(seed%3)], nw.nodes[4+8*(seed%3):24] // 4, 12 or 20 servers are near
		nw.split(far)
		var took time.Duration
		for _, gone := range far {
			took += nw.waitFor(25*time.Second-took, allListAs(gone, view.Dead, near...))
		}
		t.Logf("%d of 24 are dead after %s", len(far), took)
		for _, gone := range far {
			took += nw.waitFor(time.Minute-took, allListAs(gone, view.Dead, client))
		}
		t.Logf("the client knows after %s", took)
		for _, p := range near[0].Snapshot(nw.now).Peers {
			if silent := p.Age - p.Delay; p.State == view.Dead && p.Server() && (silent-took).Abs() > 7*time.Second {
				t.Errorf("seed %d: %s appears silent for %s, want within 7s of %s", seed, p.Name, silent, took)
			}
		}
		nw.advance(pastListing)
		expectMissing(t, "after the split", near, far)
	}
}

// Quiet members, which ask to be called rarely, make and receive few calls and let the network stay idle. They still
// learn of deaths and evictions, and their own failure and recovery are detected.
func TestQuietMembers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, size := range []struct{ normal, quiet int }{{24, 1}, {8, 8}, {3, testenv.ByTier(0, 20, 60)}} {
		for seed := range uint64(testenv.ByTier(0, 1, 5)) {
			t.Run(fmt.Sprint(size, seed), func(t *testing.T) {
				nw := convergedNetwork(t, seed, size.normal, 4*time.Minute)
				for range size.quiet {
					nw.addMember(pki.Server, slowPace, 0)
					nw.advance(1700 * time.Millisecond) // so that their timers do not coincide
				}
				nw.advance(3 * time.Minute)
				nw.waitFor(0, nw.allAlive)
				normal, quiet := nw.nodes[:size.normal], nw.nodes[size.normal:]
				// A quiet member makes and receives at most 8 calls per interval.
				if calls := nw.maxCalls(quiet, 20*slowPace); calls > 8*20 || countIdle(normal) != len(normal) {
					t.Errorf("got %d calls of a quiet member in 20 intervals and %d idle nodes, want at most %d and %d",
						calls, countIdle(normal), 8*20, len(normal))
				}

				// A quiet member that accepts no calls for a while is not marked late.
				nw.partitioned = func(_, to *testNode) bool { return to == quiet[0] } // as while its relay restarts
				nw.advance(2 * slowPace)
				nw.split(nil)
				nw.advance(2 * slowPace)
				nw.expectNoAlarms()

				// The quiet members learn of a normal member's death, and then of its eviction.
				last := len(normal) - 1
				nw.split(normal[last:])
				took := nw.waitFor(10*time.Second, allListAs(normal[last], view.Dead, normal[:last]...))
				t.Log("a normal member is dead after", took)
				took = nw.waitFor(slowPace, allListAs(normal[last], view.Dead, quiet...))
				t.Log("the quiet ones know after another", took)
				nw.advance(untilIdle)
				normal[0].planAndSign(RevocationRequest{Peer: normal[last].ID()})
				nw.waitFor(time.Second, allListAs(normal[last], view.Evicted, quiet...))

				// The normal members detect that a quiet member is cut off, and then that it is back.
				nw.advance(untilIdle)
				normal[last].kill()
				nw.split(quiet[:1])
				took = nw.waitFor(3*slowPace, allListAs(quiet[0], view.Dead, normal[:last]...))
				t.Log("a quiet member is dead after", took)
				nw.advance(5 * time.Minute)
				nw.split(nil)
				took = nw.waitFor(slowPace, allListAs(quiet[0], view.Alive, normal[:last]...))
				t.Log("it is back after", took)
			})
		}
	}
}

// maxCalls advances time by period, and returns the highest number of calls that one of the nodes made and received.
func (nw *testNetwork) maxCalls(nodes []*testNode, period time.Duration) (most int) {
	for _, tn := range nodes {
		tn.called, tn.sent = 0, map[string]int{}
	}
	nw.advance(period)
	for _, tn := range nodes {
		calls := tn.called
		for _, n := range tn.sent {
			calls += n
		}
		most = max(most, calls)
	}
	nw.t.Logf("at most %d calls; the first node received %d and sent %v", most, nodes[0].called, nodes[0].sent)
	return most
}

// A quiet member calls one with a longer interval at that one's pace, and the slower one's failure is still detected.
func TestQuietMemberRespectsASlowerOne(t *testing.T) {
	const (
		slowerPace = 10 * slowPace
		intervals  = 4
	)
	nw := convergedNetwork(t, 1, 1, 0)
	faster := nw.addMember(pki.Server, slowPace, 0)
	slower := nw.addMember(pki.Server, slowerPace, 0)
	nw.advance(slowerPace)
	nw.waitFor(0, nw.allAlive)

	calls := 0
	nw.onResponse = func(caller, callee *testNode, _, resp Message) Message {
		if caller == faster && callee == slower {
			calls++
		}
		return resp
	}
	nw.advance(intervals * slowerPace)
	if calls > 2*intervals {
		t.Errorf("the faster member made %d calls in %d intervals of the slower, want at most %d", calls, intervals, 2*intervals)
	}
	nw.expectNoAlarms()

	// Without a link, even an RTT probe would cost the slower member a handshake.
	faster.deactivate(slower.ID())
	if pings := faster.skipQuieter(nw.now, []latency.Ping{{To: slower.ID()}, {To: nw.nodes[0].ID()}}); len(pings) != 1 {
		t.Errorf("the faster member sends the RTT probes %v, want only the one to the normal member", pings)
	}

	nw.split([]*testNode{slower})
	nw.waitFor(3*slowerPace, allListAs(slower, view.Dead, nw.nodes[0], faster))
}
