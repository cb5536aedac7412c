package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// oneSided names an active link whose other end does not have it, if there is one.
func (nw *testNetwork) oneSided() string {
	for _, a := range nw.nodes {
		if a.Machine == nil {
			continue
		}
		for _, id := range a.active.ids {
			if b := nw.byID[id]; b.Machine != nil && !b.Active(a.ID()) {
				return a.name + " has " + b.name + " active, which has not"
			}
		}
	}
	return ""
}

// crowd is a network in which nobody can have everybody active.
func crowd(t *testing.T, seed uint64) *testNetwork {
	t.Helper()
	nw := newNetwork(t, seed)
	nw.startServers(MaxActive + 6)
	nw.advance(30 * time.Second)
	nw.waitFor(10*time.Second, nw.oneSided) // a join may be in progress
	return nw
}

// Who has to go is told, and so is who comes in vain since others came first.
func TestWhoGoesIsTold(t *testing.T) {
	nw := crowd(t, 3)
	a := nw.nodes[4]
	b := nw.byID[a.active.ids[0]]
	a.step(func() { a.dropLink(nw.now, b.ID()) })
	nw.waitFor(time.Second, nw.oneSided)
	if a.Active(b.ID()) || b.Active(a.ID()) {
		t.Error("the link is still there")
	}
	for i := 0; len(a.active.ids) < MaxActive; i++ { // while a join of b's is under way
		a.activate(a.putMember(a.fakeMember(i), view.Alive).ID)
	}
	b.activate(a.ID())
	nw.strict = false
	a.joined(nw.now, &call{to: b.ID(), req: JoinRequest{}}, JoinResponse{Contact: b.Contact(), Active: true})
	a.step(func() { a.deactivate(a.active.ids[0]) })
	nw.waitFor(time.Second, func() string {
		if b.Active(a.ID()) {
			return "it was not told"
		}
		return ""
	})
}

// Who is dialled from the reserve and says yes finds no place in a full view: it is told, and does not wait for exchanges.
func TestWhoFindsNoPlaceIsTold(t *testing.T) {
	nw := newNetwork(t, 8)
	nw.startServers(3)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.strict = false
	a, b := nw.nodes[0], nw.nodes[2]
	a.view.Drop(b.ID())
	a.forget(nw.now, b.ID())
	a.fill()
	b.deactivate(a.ID())
	a.step(func() { a.join(nw.now, b.ID()) })
	nw.advance(15 * time.Millisecond) // the request takes 10 ms, as does the answer, and what a says to it
	if !b.Active(a.ID()) {
		t.Error("it says no to the join")
	}
	nw.advance(20 * time.Millisecond)
	if b.Active(a.ID()) {
		t.Error("it was not told")
	}
}

// A link whose other end was lost without a word is noticed at the next exchange over it, and made anew or given up.
func TestOneSidedLinksAreRepaired(t *testing.T) {
	nw := crowd(t, 4)
	for _, a := range nw.nodes {
		b := nw.byID[a.active.ids[nw.random.IntN(len(a.active.ids))]]
		b.deactivate(a.ID())
		a.peerState(b.ID()).mutual = true // as far as a knows
	}
	if nw.oneSided() == "" {
		t.Fatal("nothing to repair")
	}
	nw.waitFor(25*time.Second, nw.oneSided)
	for _, a := range nw.nodes {
		if len(a.active.ids) < soonActive {
			t.Errorf("%s is left with %d active peers", a.name, len(a.active.ids))
		}
	}
}

// A link of which it is not known whether it goes both ways is tried first.
func TestNewLinksAreTriedFirst(t *testing.T) {
	nw := crowd(t, 5)
	for _, a := range nw.nodes[:3] {
		b := nw.byID[a.active.ids[0]]
		b.deactivate(a.ID())
		a.peerState(b.ID()).mutual = false // it admitted a join whose answer was lost
	}
	nw.waitFor(6*time.Second, nw.oneSided)
}

// Who was lost and is back, and does not know that it was, is no one-sided peer of those that had it active.
func TestLostLinksComeBack(t *testing.T) {
	nw := crowd(t, 6)
	gone := nw.nodes[7]
	nw.partitioned = func(a, b *testNode) bool { return a == gone || b == gone }
	nw.waitFor(20*time.Second, func() string {
		for _, a := range nw.nodes {
			if e := a.view.Get(gone.ID()); e != nil && e.State != view.Dead {
				return a.name + " holds it for " + e.State.String()
			}
		}
		return ""
	})
	nw.partitioned = func(_, _ *testNode) bool { return false }
	took := nw.waitFor(25*time.Second, func() string { // at the latest with the next exchange over each link
		for _, a := range nw.nodes {
			if e := a.view.Get(gone.ID()); e != nil && e.State != view.Alive {
				return a.name + " holds it for " + e.State.String()
			}
		}
		return nw.oneSided()
	})
	t.Logf("after %s", took)
	if len(gone.active.ids) < soonActive {
		t.Errorf("%d active peers", len(gone.active.ids))
	}
}

// The attack, or the fault: a peer goes on asking, and answers nothing. Of two it has its turn all the same, not only when it is drawn.
func TestWhoOnlyAsksIsAsked(t *testing.T) {
	nw := newNetwork(t, 9)
	nw.startServers(3)
	nw.advance(5 * time.Second)
	a := nw.nodes[0]
	b, c := nw.nodes[1].ID(), nw.nodes[2].ID()
	for _, id := range []pki.ID{b, c} {
		a.activate(id)
		a.peerState(id).mutual, a.peerState(id).exchanging = true, false
	}
	waited, longest := 0, 0
	for range 400 {
		nw.now = nw.now.Add(time.Second)
		a.compareState(nw.now, nw.now, c, 0, Hashes{})
		to, ok := a.partner(nw.now)
		if !ok {
			t.Fatal("nobody is to be asked")
		}
		a.exchange(nw.now, to)
		a.peerState(to).exchanging = false
		if waited++; to == c {
			waited = 0
		} else {
			a.compareState(nw.now, nw.now, b, 0, Hashes{})
		}
		longest = max(longest, waited)
	}
	if longest > 3 {
		t.Errorf("it is left out %d times in a row", longest)
	}
}
