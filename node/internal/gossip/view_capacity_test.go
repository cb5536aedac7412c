package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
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

// sampledPeer returns a network in which the first node has a full view, and lists the last only in its sample. The
// others neither list nor reach the last node.
func sampledPeer(t *testing.T) (nw *testNetwork, holder, peer *testNode) {
	t.Helper()
	nw = convergedNetwork(t, 5, 3, 20*time.Second)
	holder = nw.nodes[0]
	holder.fillView()
	peer = nw.addNode("sampled", holder, pki.Server)
	nw.partitioned = func(a, b *testNode) bool { return a == peer || b == peer }
	nw.advance(time.Second)

	holder.step(func() {
		holder.Receive(nw.now, peer.ID(), JoinRequest{MemberRecord: peer.MemberRecord(), Heartbeat: peer.Heartbeat(nw.now), Sample: true})
	})
	if e := holder.view.Get(peer.ID()); e == nil || !e.OnlySampled() || e.State != view.Alive {
		t.Fatalf("the caller's entry is %+v, want it sampled and alive", e)
	}
	return nw, holder, peer
}

// declaredDead reports whether the node has emitted a dead event for the peer.
func (tn *testNode) declaredDead(id pki.ID) bool {
	return slices.ContainsFunc(tn.events, func(n Event) bool { return n.Kind == KindDead && n.Peer == id })
}

// A silent peer is dropped if it is only sampled. If it is also active or in use, its death is reported.
func TestSilentSampledPeer(t *testing.T) {
	for _, use := range []string{"none", "active", "pinned"} {
		nw, holder, peer := sampledPeer(t)
		holder.step(func() {
			switch use {
			case "active":
				holder.activate(peer.ID())
			case "pinned":
				holder.Pin(nw.now, peer.MemberRecord())
			}
			holder.Doubt(nw.now, peer.ID())
		})
		nw.advance(20 * time.Second)

		if running(holder.view.Get(peer.ID())) {
			t.Errorf("use %s: the silent peer is still listed as running", use)
		}
		if got, want := holder.declaredDead(peer.ID()), use != "none"; got != want {
			t.Errorf("use %s: declared dead = %t, want %t", use, got, want)
		}
	}
}

// Reports that a peer was reached can circulate among the members after its death. They must not keep it alive.
func TestOldSightingsDoNotKeepPeerAlive(t *testing.T) {
	nw, holder, peer := sampledPeer(t)
	holder.view.Get(peer.ID()).Sampled = false
	holder.step(func() { holder.Doubt(nw.now, peer.ID()) })

	for range 30 {
		holder.step(func() {
			holder.Receive(nw.now, nw.nodes[1].ID(), PushRequest{Reached: true, MemberRecords: []*view.MemberRecord{peer.MemberRecord()}})
		})
		nw.advance(time.Second)
	}
	if !holder.declaredDead(peer.ID()) {
		t.Error("the peer is not dead after 30 s without a heartbeat")
	}
}

func TestCallersEnterSampleAtLimitedRate(t *testing.T) {
	nw, a, _ := convergedPair(t)
	a.fillView()
	added := 0
	for n := range 3 * sampleBurst {
		c := a.fakeMember(-1 - n)
		a.Receive(nw.now, c.ID, JoinRequest{MemberRecord: c, Sample: true})
		if a.view.Get(c.ID) != nil {
			added++
		}
	}
	if added != sampleBurst {
		t.Errorf("%d callers entered the sample at once, want %d", added, sampleBurst)
	}
}

// Members that refer a walk only to each other keep it for no more than walkLength steps.
func TestWalkStartsOver(t *testing.T) {
	nw := convergedNetwork(t, 5, 2, 20*time.Second)
	a := nw.nodes[0]
	a.fillView()
	a.takeStep(nw.now)

	restarts := 0
	for n := -1; a.walk.calling; n-- {
		callee, accomplice := a.walk.next, a.fakeMember(n)
		if callee.ID == nw.nodes[1].ID() {
			restarts++
		}
		a.Reply(nw.now, a.lastCall, JoinResponse{MemberRecord: callee, MemberRecords: []*view.MemberRecord{accomplice}})
	}
	if want := view.MaxSampled / walkLength; restarts != want {
		t.Errorf("the walk started %d times at an active peer, want %d", restarts, want)
	}
}

// A client-mode member learns of servers that join after its view has filled. Once the
// network fits the views again, every node lists every server as an ordinary peer.
func TestSampleFollowsNetworkSize(t *testing.T) {
	testenv.Long(t)
	const viewSize, early, late = 32, 34, 14
	nw := newNetwork(t, 1)
	nw.viewSize = viewSize
	nw.startServers(early)
	root := nw.nodes[0]
	add := func(name string, mode pki.Mode) *testNode {
		tn := nw.addNode(name, root, mode)
		tn.step(func() { tn.Introduce(nw.now, root.ID(), root.Introduction(tn.ID())) })
		return tn
	}
	client := add("client", pki.Client)
	nw.advance(20 * time.Second)

	var newcomers []*testNode
	for i := range late {
		newcomers = append(newcomers, add(fmt.Sprint("late", i), pki.Server))
	}
	nw.advance(3 * time.Minute)
	if !slices.ContainsFunc(newcomers, func(tn *testNode) bool { return running(client.view.Get(tn.ID())) }) {
		t.Error("the client lists none of the late servers")
	}
	if got := lists.Count(nw.nodes, func(tn *testNode) bool { return tn.declaredDead(client.ID()) }); got > 0 {
		t.Errorf("%d servers declared the client dead, want 0", got)
	}

	for _, tn := range nw.nodes[1:early] {
		tn.step(func() { tn.Leave(nw.now) })
		nw.advance(500 * time.Millisecond)
		tn.kill()
	}
	nw.advance(crowdedFor + 10*time.Second)
	nw.waitFor(time.Second, nw.allAlive)
	for _, tn := range newcomers {
		if got := lists.Count(tn.view.Entries(), func(e *view.Entry) bool { return e.Sampled }); got > 0 {
			t.Errorf("%s has %d sampled peers in a network that fits its view, want 0", tn.name, got)
		}
	}
}

// A member that keeps calling, with records that cannot be sampled or with ever new descendants, keeps no newcomer of
// another branch out of the sample.
func TestCallersOfOneBranchKeepNoOtherOut(t *testing.T) {
	nw := convergedNetwork(t, 6, 3, 5*time.Second)
	holder, honest, liar := nw.nodes[0], nw.nodes[1], nw.nodes[2]
	for i := 0; !holder.view.Full(); i++ {
		c := descendant([]*testNode{honest, liar}[i%2], i, 1)
		holder.putMember(c, view.Alive)
	}
	enters := func(c *view.MemberRecord) bool {
		holder.Receive(nw.now, c.ID, JoinRequest{MemberRecord: c, Sample: true})
		return holder.view.Get(c.ID) != nil
	}

	quiet := descendant(honest, 1000, 1)
	quiet.Interval, quiet.Period = time.Minute, time.Minute
	entered := 0
	for i := range 2 * sampleBurst {
		if enters(quiet) {
			t.Fatal("a quiet member entered the sample")
		}
		if enters(descendant(liar, 2000+i, 2)) {
			entered++
		}
	}

	if entered != sampleBurst {
		t.Errorf("%d callers of one branch entered at once, want %d", entered, sampleBurst)
	}
	if !enters(descendant(honest, 3000, 1)) {
		t.Error("a newcomer of another branch did not enter the sample")
	}
}

// descendant returns the record of a member that does not run, and is depth links below the ancestor.
func descendant(ancestor *testNode, n, depth int) *view.MemberRecord {
	c := ancestor.fakeMember(n)
	nominator := ancestor.identity
	for link := range depth {
		next := testutil.Identity(fmt.Sprint(ancestor.name, "/", n, "/", link))
		nomination := pki.Nomination{Network: ancestor.nw.genesis.Network(), Nominator: nominator.Key(), Mode: pki.Server, MayNominate: true}
		c.Chain = testutil.Must(c.Chain.Admit(nominator, next.Key(), nomination, startTime))
		nominator = next
	}
	return c
}
