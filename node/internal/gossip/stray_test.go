package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// When a peer dies, its last heartbeats are still spreading. They are new to a node, but do not revive a peer that
// it declared dead because calls failed. A heartbeat from after the verdict does revive it.
func TestHeartbeatFromBeforeDeathRevivesNoPeer(t *testing.T) {
	nw := newNetwork(t, 3)
	nw.startServers(4)
	nw.advance(5 * time.Second)
	nw.strict = false // the test forges heartbeats that the peer never produced
	a, b, dead := nw.nodes[0], nw.nodes[1], nw.nodes[3]
	heartbeat := IndexedHeartbeat{RecordSequence: uint16(dead.MemberRecord().Sequence), Heartbeat: dead.Heartbeat(nw.now)}
	heartbeat.Sequence++
	heartbeat.Link = dead.hashChain.Link(heartbeat.Sequence) // as if produced just before the crash
	produced := nw.now
	record, hashChain := dead.MemberRecord(), dead.hashChain
	dead.kill()
	nw.waitFor(3*time.Second, func() string {
		if s := a.view.Get(record.ID).State; s != view.Dead {
			return "the killed peer is " + s.String()
		}
		return ""
	})
	// push has b pass the heartbeat to a, with the age that it has if it was produced at the given time. It returns
	// the state in which a then lists the killed peer.
	push := func(produced time.Time) view.State {
		latest := heartbeat
		latest.Age = nw.now.Sub(produced)
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{MemberRecords: []*view.MemberRecord{record}, Heartbeats: []IndexedHeartbeat{latest}})
		})
		return a.view.Get(record.ID).State
	}
	if got := push(produced); got != view.Dead {
		t.Errorf("after a heartbeat from before the crash, the peer is %s, want dead", got)
	}
	heartbeat.Sequence++
	heartbeat.Link = hashChain.Link(heartbeat.Sequence)
	nw.advance(time.Second)
	if got := push(nw.now); got != view.Alive {
		t.Errorf("after a fresh heartbeat, the peer is %s, want alive", got)
	}
}

// lateness is a timer delay that makes a node count as strained, but not as paused.
const lateness = 80 * time.Millisecond

// Calls that time out while the process is paused, as by SIGSTOP, do not count against the peer.
func TestPausedNodeMarksNoPeerUnreachable(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(5 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	for range failuresAllowed {
		a.send(nw.now, peer, PushRequest{})
	}
	lastCall := a.lastCall
	a.Effects() // discard the requests
	// The node gets no turn for 10 s, as if it were paused, and then learns that both calls have failed.
	afterPause := nw.now.Add(10 * time.Second)
	for i := range failuresAllowed {
		a.Fail(afterPause, lastCall-uint64(i), Unanswered)
	}
	if e := a.view.Get(peer); e.Unreachable || a.detector.Suspects(peer) || a.peerState(peer).failures != 0 {
		t.Errorf("got unreachable %t, %d failures and suspected %t, want false, 0 and false",
			e.Unreachable, a.peerState(peer).failures, a.detector.Suspects(peer))
	}
}

// While a node's timers are late (it is strained), it does not count unanswered calls against a peer, and postpones
// optional handshakes. A refused connection still counts.
func TestStrainedNodeBlamesNobody(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	if a.detector.Strained() {
		t.Fatal("the node is strained before any timer was late")
	}
	late := a.Deadline().Add(lateness)
	a.Advance(late)
	a.Effects()
	if !a.detector.Strained() {
		t.Fatalf("the node is not strained after a timer was %s late", lateness)
	}
	for range failuresAllowed {
		a.send(late, peer, PushRequest{})
		a.Fail(late, a.lastCall, Unanswered)
	}
	if e := a.view.Get(peer); e.Unreachable || a.detector.Suspects(peer) || a.peerState(peer).failures != 0 {
		t.Errorf("got unreachable %t, %d failures and suspected %t, want false, 0 and false",
			e.Unreachable, a.peerState(peer).failures, a.detector.Suspects(peer))
	}
	a.Effects()

	// Leave only one peer with an open connection. The node must call no other.
	for id := range a.peerStates {
		a.peerState(id).warm = id == peer
		a.peerState(id).exchanging = false
	}
	a.measure(late)
	a.push(late)
	a.seekActive(late)
	if to, ok := a.partner(late); !ok || to != peer {
		t.Errorf("partner: got %s, want the connected peer %s", to.Short(), peer.Short())
	}
	for _, s := range a.Effects().Sends {
		if s.To != peer {
			t.Errorf("the node sent a %T to a peer without an open connection", s.Request)
		}
	}
	a.send(late, peer, PushRequest{})
	a.Fail(late, a.lastCall, Absent)
	if !a.detector.Suspects(peer) && a.view.Get(peer).State != view.Dead {
		t.Error("the peer is neither suspected nor dead after a refused connection")
	}
}

// A node that was cut off does not mistake the gap for its peers' heartbeat interval, so it detects a failure soon
// afterward as quickly as usual.
func TestIsolationDoesNotInflateFailureThreshold(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(8)
	nw.advance(30 * time.Second)
	a := nw.nodes[0]
	before := a.failureThreshold()
	nw.partitioned = func(x, y *testNode) bool { return x == a || y == a }
	nw.advance(time.Minute)
	nw.heal()
	nw.advance(10 * time.Second)
	if after := a.failureThreshold(); before == 0 || after > 2*before {
		t.Errorf("the failure threshold went from %s to %s after a minute of isolation, want it nonzero and at most doubled",
			before, after)
	}
}

// Reaching a lost peer again produces no heartbeat, because only the application can show progress.
func TestReconnectionProducesNoHeartbeat(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	a.stall()
	before := a.heartbeat.Sequence
	now := nw.now.Add(time.Minute)
	a.unreached(now, peer)
	a.Receive(now, peer, ProbeRequest{})
	a.reached(now, peer)
	if got := a.heartbeat.Sequence - before; got != 0 {
		t.Errorf("the stalled node produced %d heartbeats, want 0", got)
	}
}
