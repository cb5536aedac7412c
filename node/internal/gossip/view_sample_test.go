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
