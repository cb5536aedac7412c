package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// When a peer dies, beats that it made before are still on their way. They are news, but bring nobody back whom calls convicted.
func TestBeatOfBeforeTheDeathBringsNobodyBack(t *testing.T) {
	nw := newNetwork(t, 3)
	nw.startServers(4)
	nw.advance(5 * time.Second)
	nw.strict = false // it is told beats that were never made
	a, b, dead := nw.nodes[0], nw.nodes[1], nw.nodes[3]
	last := IndexedBeat{Contact: uint16(dead.Contact().Sequence), Beat: dead.Beat(nw.now)}
	last.Sequence++
	last.Link = dead.hashChain.Link(last.Sequence) // made at its last moment
	made := nw.now
	contact, ladder := dead.Contact(), dead.hashChain
	dead.kill()
	nw.waitFor(3*time.Second, func() string {
		if s := a.view.Get(contact.ID).State; s != view.Dead {
			return s.String()
		}
		return ""
	})
	tell := func(made time.Time) view.State {
		beat := last
		beat.Age = nw.now.Sub(made)
		a.step(func() {
			a.Receive(nw.now, b.ID(), PushRequest{Contacts: []*view.Contact{contact}, Beats: []IndexedBeat{beat}})
		})
		return a.view.Get(contact.ID).State
	}
	if got := tell(made); got != view.Dead {
		t.Errorf("a beat of before its death made it %s", got)
	}
	last.Sequence++
	last.Link = ladder.Link(last.Sequence)
	nw.advance(time.Second)
	if got := tell(nw.now); got != view.Alive {
		t.Errorf("a beat of now left it %s", got)
	}
}

// lateness of a driver is more than a node allows itself, and less than that of one that slept.
const lateness = 80 * time.Millisecond

// A node that slept through its calls, as one that was stopped, holds nobody unreachable for it.
func TestSleeperHoldsNobodyUnreachable(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(5 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	for range failuresAllowed {
		a.send(nw.now, peer, PushRequest{})
	}
	last := a.lastCall
	a.Effects() // nobody gets them
	woke := nw.now.Add(10 * time.Second)
	for i := range failuresAllowed {
		a.Fail(woke, last-uint64(i), Unanswered)
	}
	if e := a.view.Get(peer); e.Unreachable || a.detector.Suspects(peer) || a.peerState(peer).failures != 0 {
		t.Errorf("unreachable %t, %d failures, suspected: %t", e.Unreachable, a.peerState(peer).failures, a.detector.Suspects(peer))
	}
}

// A node whose driver is late blames nobody for calls without answer, and makes no handshake that can wait. A refusal counts all the same.
func TestStrainedNodeBlamesNobody(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	if a.detector.Strained() {
		t.Fatal("it is strained without a reason")
	}
	late := a.Deadline().Add(lateness)
	a.Advance(late)
	a.Effects()
	if !a.detector.Strained() {
		t.Fatalf("a lateness of %s is no strain", lateness)
	}
	for range failuresAllowed {
		a.send(late, peer, PushRequest{})
		a.Fail(late, a.lastCall, Unanswered)
	}
	if e := a.view.Get(peer); e.Unreachable || a.detector.Suspects(peer) || a.peerState(peer).failures != 0 {
		t.Errorf("unreachable %t, %d failures, suspected: %t", e.Unreachable, a.peerState(peer).failures, a.detector.Suspects(peer))
	}
	a.Effects()
	for id := range a.peerStates {
		a.peerState(id).warm, a.peerState(id).exchanging = id == peer, false
	}
	a.measure(late)
	a.push(late)
	a.seekActive(late)
	if to, ok := a.partner(late); !ok || to != peer {
		t.Errorf("it would exchange with %s, not with the one that has answered", to.Short())
	}
	for _, s := range a.Effects().Sends {
		if s.To != peer {
			t.Errorf("it sends a %T to a peer that it has no connection to", s.Request)
		}
	}
	a.send(late, peer, PushRequest{})
	a.Fail(late, a.lastCall, Absent)
	if !a.detector.Suspects(peer) && a.view.Get(peer).State != view.Dead {
		t.Error("a refusal counts for nothing")
	}
}

// A node that was cut off for long does not take that for the pace of its peers: those that fall soon afterwards are found as soon as ever.
func TestTimeAloneIsNobodysPace(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(8)
	nw.advance(30 * time.Second)
	a := nw.nodes[0]
	before := a.limit()
	nw.partitioned = func(x, y *testNode) bool { return x == a || y == a }
	nw.advance(time.Minute)
	nw.heal()
	nw.advance(10 * time.Second)
	if after := a.limit(); before == 0 || after > 2*before {
		t.Errorf("its limit was %s, and after a minute alone %s", before, after)
	}
}

// A node that meets a peer again which it had lost makes no beat for that: only the application gives a sign of life.
func TestLostPeersCauseNoBeat(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(4)
	nw.advance(20 * time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	a.stall()
	before, now := a.heartbeat.Sequence, nw.now.Add(time.Minute)
	a.unreached(now, peer)
	a.Receive(now, peer, ProbeRequest{})
	a.reached(now, peer)
	if got := a.heartbeat.Sequence - before; got != 0 {
		t.Errorf("%d beats that are the application's to make", got)
	}
}
