package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// linksSymmetric is a condition for waitFor. It returns "" if both ends of every active link have it, and
// otherwise describes the first one-sided link.
func (nw *testNetwork) linksSymmetric() string {
	for _, a := range nw.nodes {
		if a.Machine == nil {
			continue
		}
		for _, id := range a.active.ids {
			if b := nw.byID[id]; b.Machine != nil && !b.Active(a.ID()) {
				return a.name + " has " + b.name + " as an active peer, but not the other way around"
			}
		}
	}
	return ""
}

// crowdedNetwork returns a network that is too large for a node to have all others as active peers.
func crowdedNetwork(t *testing.T, seed uint64) *testNetwork {
	t.Helper()
	nw := newNetwork(t, seed)
	nw.startServers(MaxActive + 6)
	nw.advance(30 * time.Second)
	nw.waitFor(10*time.Second, nw.linksSymmetric) // a join may be in progress
	return nw
}

// A node notifies an active peer that it drops. It also notifies a peer that accepts its join after other
// peers have taken all active slots.
func TestDroppedActivePeerIsNotified(t *testing.T) {
	nw := crowdedNetwork(t, 3)
	a := nw.nodes[4]
	b := nw.byID[a.active.ids[0]]
	a.step(func() { a.dropLink(nw.now, b.ID()) })
	nw.waitFor(time.Second, nw.linksSymmetric)
	if a.Active(b.ID()) || b.Active(a.ID()) {
		t.Errorf("after the link was dropped: active at a: %t, at b: %t, want neither", a.Active(b.ID()), b.Active(a.ID()))
	}

	// Fill a's active slots before b's response to a join arrives.
	for i := 0; len(a.active.ids) < MaxActive; i++ {
		a.activate(a.putMember(a.fakeMember(i), view.Alive).ID)
	}
	b.activate(a.ID())
	nw.strict = false
	// b has accepted the join, but a has no slot left and must notify b.
	a.joined(nw.now, &call{to: b.ID(), req: JoinRequest{}}, JoinResponse{MemberRecord: b.MemberRecord(), Active: true})
	a.step(func() { a.deactivate(a.active.ids[0]) }) // this step also sends the notification that joined has queued
	nw.waitFor(time.Second, func() string {
		if b.Active(a.ID()) {
			return "b still has a as an active peer"
		}
		return ""
	})
}

// A peer that is dialed from the address cache accepts the join, but does not fit into the caller's full view.
// The caller notifies it at once, so that it does not wait for exchanges.
func TestJoinedPeerIsNotifiedIfViewIsFull(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.strict = false
	a, b := nw.nodes[0], nw.nodes[2]
	// Remove b from a's view, and give its slot to a fake member.
	a.view.Drop(b.ID())
	a.forget(nw.now, b.ID())
	a.fillView()
	a.active.nextDisplace = nw.now.Add(urgentSpacing) // it has just made space for another member
	b.deactivate(a.ID())
	a.step(func() { a.join(nw.now, b.ID()) })
	nw.advance(15 * time.Millisecond) // the request, the response and a's notification take 10 ms each
	if !b.Active(a.ID()) {
		t.Error("b did not accept the join")
	}
	nw.advance(20 * time.Millisecond) // the notification has now arrived
	if b.Active(a.ID()) {
		t.Error("b still has a as an active peer, although a's view has no space for it")
	}
}

// If one end silently loses a link, the next exchange over it detects that, and the link is restored or dropped.
func TestOneSidedLinksAreRepaired(t *testing.T) {
	nw := crowdedNetwork(t, 4)
	// For every node, one random active peer drops the link without a notification.
	for _, a := range nw.nodes {
		b := nw.byID[a.active.ids[nw.random.IntN(len(a.active.ids))]]
		b.deactivate(a.ID())
		a.peerState(b.ID()).mutual = true // as far as a knows
	}
	if nw.linksSymmetric() == "" {
		t.Fatal("the setup produced no one-sided link")
	}
	nw.waitFor(25*time.Second, nw.linksSymmetric)
	for _, a := range nw.nodes {
		if len(a.active.ids) < soonActive {
			t.Errorf("%s has %d active peers, want at least %d", a.name, len(a.active.ids), soonActive)
		}
	}
}

// A link that is not yet known to be mutual has priority for exchanges, so it is repaired sooner than others.
func TestNewLinksAreTriedFirst(t *testing.T) {
	nw := crowdedNetwork(t, 5)
	for _, a := range nw.nodes[:3] {
		b := nw.byID[a.active.ids[0]]
		b.deactivate(a.ID())
		a.peerState(b.ID()).mutual = false // as if a had accepted a join, and its response was lost
	}
	// TestOneSidedLinksAreRepaired allows 25 s for links that were known to be mutual.
	nw.waitFor(6*time.Second, nw.linksSymmetric)
}

// A node that was cut off does not know that its peers declared it dead. After it returns, all links are
// mutual again.
func TestLinksAreRestoredAfterIsolation(t *testing.T) {
	nw := crowdedNetwork(t, 6)
	gone := nw.nodes[7]
	nw.partitioned = func(a, b *testNode) bool { return a == gone || b == gone }
	nw.waitFor(20*time.Second, func() string {
		for _, a := range nw.nodes {
			if e := a.view.Get(gone.ID()); e != nil && e.State != view.Dead {
				return a.name + " lists the cut-off node as " + e.State.String()
			}
		}
		return ""
	})
	nw.partitioned = func(_, _ *testNode) bool { return false }
	took := nw.waitFor(25*time.Second, func() string { // at the latest with the next exchange over each link
		for _, a := range nw.nodes {
			if e := a.view.Get(gone.ID()); e != nil && e.State != view.Alive {
				return a.name + " lists the cut-off node as " + e.State.String()
			}
		}
		return nw.linksSymmetric()
	})
	t.Logf("the links are restored after %s", took)
	if len(gone.active.ids) < soonActive {
		t.Errorf("the returned node has %d active peers, want at least %d", len(gone.active.ids), soonActive)
	}
}

// A faulty or malicious peer keeps calling but never responds. It must still be chosen for exchanges
// regularly, and not only by chance.
func TestPeerThatOnlyCallsIsStillChosenAsPartner(t *testing.T) {
	nw := newNetwork(t, 9)
	nw.startServers(3)
	nw.advance(5 * time.Second)
	a := nw.nodes[0]
	responsive, onlyCalls := nw.nodes[1].ID(), nw.nodes[2].ID()
	for _, id := range []pki.ID{responsive, onlyCalls} {
		a.activate(id)
		a.peerState(id).mutual = true
		a.peerState(id).exchanging = false
	}
	skipped, mostSkipped := 0, 0
	for range 400 {
		nw.now = nw.now.Add(time.Second)
		a.compareState(nw.now, nw.now, onlyCalls, 0, Hashes{}) // its request arrives
		to, ok := a.partner(nw.now)
		if !ok {
			t.Fatal("partner found no peer to exchange with")
		}
		a.exchange(nw.now, to)
		a.peerState(to).exchanging = false
		skipped++
		if to == onlyCalls {
			skipped = 0
		} else {
			a.compareState(nw.now, nw.now, responsive, 0, Hashes{}) // its response arrives
		}
		mostSkipped = max(mostSkipped, skipped)
	}
	if mostSkipped > 3 {
		t.Errorf("the peer was skipped %d times in a row, want at most 3", mostSkipped)
	}
}
