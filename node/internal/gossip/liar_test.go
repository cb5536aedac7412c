package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// networkWithLiar returns a converged network of twelve nodes. The test makes the last one lie.
func networkWithLiar(t *testing.T) (nw *testNetwork, liar *testNode, honest []*testNode) {
	t.Helper()
	nw = newNetwork(t, 7)
	nw.strict = false
	nw.startServers(12)
	nw.waitFor(30*time.Second, nw.allAlive)
	nw.advance(2 * time.Minute)
	return nw, nw.nodes[11], nw.nodes[:11]
}

// sendLies runs the network for d. Five times a second, it delivers a forged message from the liar to every
// honest node. The liar's machine keeps running normally.
func sendLies(nw *testNetwork, d time.Duration, liar *testNode, honest []*testNode, forge func(to *testNode) Message) {
	for end := nw.now.Add(d); nw.now.Before(end); nw.advance(200 * time.Millisecond) {
		for _, a := range honest {
			if a.Machine == nil {
				continue
			}
			if m := forge(a); m != nil {
				a.step(func() { a.Receive(nw.now, liar.identity.ID(), m) })
			}
		}
	}
}

// expectNoFalseVerdicts fails the test if an honest node has marked any peer but the liar late or dead.
func expectNoFalseVerdicts(t *testing.T, liar *testNode, honest []*testNode) {
	t.Helper()
	for _, a := range honest {
		for _, n := range a.events {
			if (n.Kind == KindLate || n.Kind == KindDead) && n.Peer != liar.identity.ID() {
				t.Errorf("%s wrongly marked %s %s: %s", a.name, n.Name, n.Kind, n.Detail)
			}
		}
	}
}

// failureThreshold returns the heartbeat age above which the node considers a peer late.
func (tn *testNode) failureThreshold() time.Duration {
	bound, _ := tn.detector.Threshold()
	return bound.Limit
}

// meanThreshold returns the mean failure threshold of the nodes.
func meanThreshold(nodes []*testNode) (mean time.Duration) {
	for _, a := range nodes {
		mean += a.failureThreshold() / time.Duration(len(nodes))
	}
	return mean
}

// The liar suspects every peer, with a sequence so high that no newer heartbeat can refute it. No peer changes
// state, and the resulting probes stay within the rate limit.
func TestFalseHintsAboutAllPeersAreHarmless(t *testing.T) {
	testenv.Long(t)
	nw, liar, honest := networkWithLiar(t)
	stalled := false // alternates, so that both kinds of hint are sent
	for _, a := range honest {
		a.events, a.sent = nil, map[string]int{}
	}
	sendLies(nw, time.Minute, liar, honest, func(to *testNode) Message {
		var hints []Hint
		for _, e := range to.view.Entries() {
			hints = append(hints, Hint{ID: e.ID, Incarnation: e.Incarnation, Sequence: view.HashChainLength, Stalled: stalled})
		}
		stalled = !stalled
		return HintRequest{Hints: hints}
	})
	expectNoFalseVerdicts(t, liar, honest)
	for _, a := range honest {
		// Hints from peers are followed up with a burst of 64, and then 8 per second.
		// Each probe involves at most one more peer.
		if n, maxProbes := a.sent["ProbeRequest"], 2*(64+60*8); n > maxProbes || n == 0 {
			t.Errorf("%s sent %d probes, want between 1 and %d", a.name, n, maxProbes)
		}
	}
}

// A member that keeps claiming to have reached a dead peer delays the verdict only until the failure threshold. The
// test allows twice the mean threshold for all honest nodes to reach the verdict.
func TestFalseRefutationsDoNotKeepDeadPeerAlive(t *testing.T) {
	nw, liar, honest := networkWithLiar(t)
	victim := honest[5]
	id := victim.ID()
	lastKnown := liar.view.Get(id)
	victim.kill()
	died := nw.now
	threshold := meanThreshold(append(honest[:5:5], honest[6:]...)) // of all but the victim
	notYetDead := func() string {
		for _, a := range honest {
			if a.Machine == nil {
				continue
			}
			if e := a.view.Get(id); e.State != view.Dead {
				return a.name + " lists the killed node as " + e.State.String()
			}
		}
		return ""
	}
	for notYetDead() != "" {
		sendLies(nw, 200*time.Millisecond, liar, honest, func(*testNode) Message {
			return PushRequest{
				Reached: true, MemberRecords: []*view.MemberRecord{lastKnown.MemberRecord},
				Heartbeats: []IndexedHeartbeat{{RecordSequence: uint16(lastKnown.Sequence), Heartbeat: view.Heartbeat{Sequence: lastKnown.HeartbeatSequence, Link: lastKnown.Heartbeat(nw.now).Link}}},
			}
		})
		if nw.now.Sub(died) > 2*threshold {
			t.Fatalf("not dead everywhere after %s, with a threshold of %s: %s", nw.now.Sub(died), threshold, notYetDead())
		}
	}
	t.Logf("dead everywhere after %s, with a threshold of %s", nw.now.Sub(died), threshold)
}

// A member that relays every heartbeat as very old, or as brand new, causes no false verdict. Old ages raise the
// failure threshold by at most 10%.
func TestFalseHeartbeatAgesAreHarmless(t *testing.T) {
	testenv.Long(t)
	for name, age := range map[string]time.Duration{"old": 10 * time.Minute, "new": 0} {
		nw, liar, honest := networkWithLiar(t)
		for _, a := range honest {
			a.events = nil
		}
		var before, after time.Duration // the mean threshold over 30 s, without and with the lies
		for range 30 {
			nw.advance(time.Second)
			before += meanThreshold(honest) / 30
		}
		forge := func(*testNode) Message {
			var req PushRequest
			for _, e := range liar.view.Entries() {
				b := e.Heartbeat(nw.now)
				b.Age = age
				req.Heartbeats = append(req.Heartbeats, IndexedHeartbeat{Index: len(req.MemberRecords), RecordSequence: uint16(e.Sequence), Heartbeat: b})
				req.MemberRecords = append(req.MemberRecords, e.MemberRecord)
			}
			return req
		}
		sendLies(nw, time.Minute, liar, honest, forge)
		for range 30 {
			sendLies(nw, time.Second, liar, honest, forge)
			after += meanThreshold(honest) / 30
		}
		expectNoFalseVerdicts(t, liar, honest)
		t.Logf("%s: threshold %s before, %s with the liar", name, before, after)
		if name == "old" && after > before*11/10 {
			t.Errorf("%s: the liar raised the threshold from %s to %s, want at most 10%% more", name, before, after)
		}
	}
}

// A dead peer's last heartbeat is replayed with age 0. Every honest node keeps listing the peer as dead.
func TestReplayedHeartbeatRevivesNoPeer(t *testing.T) {
	nw, liar, honest := networkWithLiar(t)
	victim := honest[3]
	id := victim.ID()
	held := liar.view.Get(id)
	old := IndexedHeartbeat{RecordSequence: uint16(held.Sequence), Heartbeat: held.Heartbeat(nw.now)}
	old.Age = 0
	victim.kill()
	nw.advance(10 * time.Second)
	sendLies(nw, 10*time.Second, liar, honest, func(*testNode) Message {
		return PushRequest{MemberRecords: []*view.MemberRecord{held.MemberRecord}, Heartbeats: []IndexedHeartbeat{old}}
	})
	for _, a := range honest {
		if a.Machine != nil && a.view.Get(id).State != view.Dead {
			t.Errorf("%s lists the killed node as %s, want dead", a.name, a.view.Get(id).State)
		}
	}
}
