package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// fillView fills every free slot of the node's view with a fake member, and returns their IDs.
func (tn *testNode) fillView() (others map[pki.ID]bool) {
	others = map[pki.ID]bool{}
	for i := 0; !tn.view.Full(); i++ {
		c := tn.fakeMember(i)
		tn.putMember(c, view.Alive).Addresses = nil
		others[c.ID] = true
	}
	return others
}

// A dead or left peer that returns gets a slot, although the view has filled up meanwhile. Exactly one of the members
// that took the free slots is dropped, and no active peer.
func TestReturningPeerGetsSlotInFullView(t *testing.T) {
	for name, c := range map[string]struct {
		state               view.State // in which the peer is listed while it is gone
		disappear, reappear func(nw *testNetwork, gone *testNode)
	}{
		"cut off": {
			view.Dead,
			func(nw *testNetwork, gone *testNode) {
				nw.partitioned = func(a, b *testNode) bool { return a == gone || b == gone }
			},
			func(nw *testNetwork, _ *testNode) { nw.partitioned = func(_, _ *testNode) bool { return false } },
		},
		"killed": {view.Dead, func(_ *testNetwork, gone *testNode) { gone.kill() }, func(_ *testNetwork, gone *testNode) { gone.start() }},
		"left": {
			view.Left,
			func(nw *testNetwork, gone *testNode) {
				gone.step(func() { gone.Leave(nw.now) })
				nw.advance(time.Second)
				gone.kill()
			},
			func(_ *testNetwork, gone *testNode) { gone.start() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw := convergedNetwork(t, 7, 4, 5*time.Second)
			a, gone := nw.nodes[0], nw.nodes[3]
			id := gone.ID()
			listedAs := func(want view.State) func() string {
				return func() string {
					if e := a.view.Get(id); e == nil {
						return "the peer is not in the view"
					} else if e.State != want {
						return "the peer is " + e.State.String()
					}
					return ""
				}
			}
			c.disappear(nw, gone)
			nw.waitFor(10*time.Second, listedAs(c.state))
			fakes := a.fillView()
			c.reappear(nw, gone)
			nw.waitFor(10*time.Second, listedAs(view.Alive))
			if !a.view.Full() {
				t.Error("the view is no longer full, so more than one peer was dropped")
			}
			// Leave in fakes only the members that were dropped from the view.
			for id := range fakes {
				if a.view.Get(id) != nil {
					delete(fakes, id)
				}
			}
			if len(fakes) != 1 {
				t.Errorf("%d of the fake members were dropped, want 1", len(fakes))
			}
		})
	}
}

// If all peers in a full view are active, none can be dropped. A returning peer is then forgotten rather than still
// listed as dead or left.
func TestReturningPeerWithoutSlotIsForgotten(t *testing.T) {
	for _, state := range []view.State{view.Dead, view.Left} {
		nw, a, _ := convergedPair(t)
		for id := range a.fillView() {
			a.activate(id)
		}
		c := a.fakeMember(-1)
		e := a.putMember(c, view.Unheard)
		if state == view.Dead {
			a.view.Convict(nw.now, c.ID, "silent")
			a.revive(nw.now, e)
		} else {
			leave, back := *c, *c
			leave.Left = true
			leave.Sequence = 2
			back.Sequence = 3
			a.view.Put(nw.now, &leave)
			a.learn(nw.now, c.ID, &back)
		}
		if e := a.view.Get(c.ID); e != nil {
			t.Errorf("a peer that was %s and has returned is listed as %s, want it forgotten", state, e.State)
		}
	}
}

// A full view makes space for a member that asks to be an active peer. In a network larger than a view, most members
// are in none of the views that they ask, and would otherwise never be accepted. The node does so at most once per
// urgentSpacing, and only while it has a free active slot.
func TestFullViewMakesSpaceForActivePeers(t *testing.T) {
	nw := convergedNetwork(t, 7, 5, 5*time.Second)
	a := nw.nodes[0]
	// Replace all real peers in a's view with fake members.
	for _, other := range nw.nodes[1:] {
		a.view.Drop(other.ID())
		a.forget(nw.now, other.ID())
	}
	a.fillView()
	acceptsJoinFrom := func(index int) bool {
		other := nw.nodes[index]
		req := other.Greeting(nw.now)
		req.Urgent = false
		return a.receiveJoin(nw.now, other.ID(), req).(JoinResponse).Active && a.Active(other.ID()) && a.view.Full()
	}
	if !acceptsJoinFrom(1) {
		t.Error("a member outside the full view was declined")
	}
	if acceptsJoinFrom(2) {
		t.Error("a second member was accepted within urgentSpacing")
	}
	nw.now = nw.now.Add(urgentSpacing)
	if !acceptsJoinFrom(2) {
		t.Error("the second member was declined after urgentSpacing")
	}
	nw.now = nw.now.Add(urgentSpacing)
	// Fill all active slots.
	for _, id := range a.view.IDs() {
		if len(a.active.ids) < MaxActive {
			a.activate(id)
		}
	}
	if acceptsJoinFrom(3) || a.view.Get(nw.nodes[3].ID()) != nil {
		t.Error("a member was accepted or added to the view although no active slot is free")
	}
}

// In a network larger than a view, not every new member is pushed to every node. If a full view takes a member of
// a smaller branch in place of another, it pushes the record only if it came from that member itself. Changes to
// a listed member are pushed as usual.
func TestFullViewPushesOnlyNewcomersThatCalledIt(t *testing.T) {
	nw := convergedNetwork(t, 7, 5, 5*time.Second)
	a, newcomer := nw.nodes[0], nw.nodes[4]
	thirdNode := nw.nodes[1].ID()
	id, c := newcomer.ID(), *newcomer.MemberRecord()
	heartbeat := func() IndexedHeartbeat {
		return IndexedHeartbeat{RecordSequence: uint16(c.Sequence), Heartbeat: newcomer.Greeting(nw.now).Heartbeat}
	}
	// pushesRecordFrom gives a the newcomer's record and heartbeat, as sent by from. It reports whether a queues a
	// push.
	pushesRecordFrom := func(from pki.ID) (pushed bool) {
		a.outbox.pending = nil
		record := c
		a.learn(nw.now, from, &record)
		a.applyHeartbeat(nw.now, from, false, a.view.Get(id), heartbeat())
		if e := a.view.Get(id); e == nil || e.State != view.Alive || !a.view.Full() {
			t.Fatalf("got the entry %+v, want an alive peer in a full view", e)
		}
		return slices.ContainsFunc(a.outbox.pending, func(p pending) bool { return p.id == id })
	}
	// replaceWithFakes drops the newcomer from a's view, and fills the view from the branch of the third node.
	replaceWithFakes := func() {
		a.view.Drop(id)
		a.forget(nw.now, id)
		newcomer.step(func() { newcomer.timerHeartbeat(nw.now) })
		for i := 0; !a.view.Full(); i++ {
			a.putMember(nw.nodes[1].fakeMember(i), view.Alive).Addresses = nil
		}
	}
	replaceWithFakes()
	if pushesRecordFrom(thirdNode) {
		t.Error("a new member's record from a third node was pushed")
	}
	c.Sequence++
	c.Addresses = []string{"moved:1"}
	c.Envelope.Payload = []byte("moved")
	if !pushesRecordFrom(thirdNode) {
		t.Error("a listed member's new address was not pushed")
	}
	replaceWithFakes()
	if !pushesRecordFrom(id) {
		t.Error("a new member's record from that member itself was not pushed")
	}
}
