package integration

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// forget asks the network, through this node, to forget a peer.
func (tn *testNode) forget(id pki.ID) queries.Forgotten {
	t := tn.nw.t
	t.Helper()
	f, err := tn.parts.Queries.Forget(t.Context(), []pki.ID{id})
	testutil.NoError(t, err)
	return f
}

// untilListedAs waits until each observer lists the peer in the given state.
func (nw *testNetwork) untilListedAs(state view.State, id pki.ID, observers ...*testNode) {
	for _, observer := range observers {
		nw.waitFor(time.Minute, "the peer is "+state.String(), func() bool {
			p := observer.peer(id)
			return p != nil && p.State == state
		})
	}
}

// Every node refuses to forget a live peer. Once the peer has died or left, one request removes it from all nodes for
// good, and the peer can still return by restarting.
func TestForgetRemovesOnlyDeadOrDepartedPeers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		observer, target := nw.joinServer(1, f), nw.joinServer(2, f)
		all := []*testNode{f, observer, target}
		id := target.ID()
		for round, stop := range []struct {
			do    func()
			state view.State
		}{{target.kill, view.Dead}, {target.stop, view.Left}} {
			nw.waitForAlivePeers(rejoinTimeout, all, 2)
			nw.advance(10 * time.Second)
			if got := f.forget(id); got.Forgot != 0 || len(got.Failed) != 3 || f.alivePeers() != 2 || observer.alivePeers() != 2 {
				nw.t.Fatalf("a live peer was forgotten: %+v", got)
			}
			stop.do()
			nw.untilListedAs(stop.state, id, f, observer)
			if got := observer.forget(id); got.Forgot != 2 || len(got.Failed) != 0 || got.Coverage != fanout.Complete {
				t.Errorf("forget: got %+v, want both nodes to forget the peer", got)
			}
			nw.advance(time.Minute)
			if got := f.forget(id); got.Unlisted != 2 || len(got.Failed) != 0 {
				t.Errorf("second forget: got %+v, want the peer unlisted on both nodes", got)
			}
			list, err := f.AllPeers(nw.t.Context(), nil)
			if err != nil || len(list.Peers) != 1 || f.peer(id) != nil || observer.peer(id) != nil {
				t.Errorf("the %s peer is still listed: %+v, %v", stop.state, list, err)
			}
			if events := f.eventDetails(gossip.KindForgotten); len(events) != round+1 {
				t.Errorf("got events %q, want %d", events, round+1)
			}
			target.start()
		}
		nw.waitForAlivePeers(rejoinTimeout, all, 2)
		stopAll(all)
	})
}

// Servers refuse a client's request to forget a dead peer, so the client forgets it only locally. Once the servers have
// forgotten the peer themselves, the same request reports no failure.
func TestClientsCannotClearAlerts(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		server, victim := nw.joinServer(1, founder), nw.joinServer(2, founder)
		client := nw.newNode(3)
		id := victim.ID()
		client.start()
		_, err := client.Join(nw.t.Context(), founder.newToken(node.NominateRequest{Mode: pki.Client}), "")
		testutil.NoError(nw.t, err)
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{client}, 3)
		nw.advance(10 * time.Second)
		victim.kill()
		nw.untilListedAs(view.Dead, id, founder, server, client)

		if got := client.forget(id); len(got.Failed) != 2 || founder.peer(id) == nil || server.peer(id) == nil ||
			client.peer(id) != nil {
			t.Errorf("a client must forget a peer only locally: %+v", got)
		}
		founder.forget(id)
		if got := client.forget(id); len(got.Failed) != 0 {
			t.Errorf("after the servers forgot the peer: got %+v, want no failures", got)
		}
	})
}

// A node with a short dead.keep forgets a dead peer after that time. Another node, which still lists the peer as dead,
// must not bring it back.
func TestShortDeadKeep(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		shortKeeper := nw.joinServer(1, founder, func(tn *testNode) { tn.cfg.Dead.Keep = 30 * time.Second })
		victim := nw.joinServer(2, founder)
		id := victim.ID()
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, shortKeeper, victim}, 2)
		nw.advance(10 * time.Second)
		victim.kill()
		nw.untilListedAs(view.Dead, id, shortKeeper)
		if took := nw.waitFor(35*time.Second, "the dead peer is forgotten",
			func() bool { return shortKeeper.peer(id) == nil }); took < 25*time.Second {
			t.Errorf("the peer was forgotten after %s, want at least 25s", took)
		}
		nw.advance(time.Minute)
		if shortKeeper.peer(id) != nil || founder.peer(id) == nil || len(shortKeeper.eventDetails(gossip.KindForgotten)) != 1 {
			t.Errorf("want only the node with the short dead.keep to forget the peer, with one event; got events %q",
				shortKeeper.eventDetails(gossip.KindForgotten))
		}
		stopAll([]*testNode{founder, shortKeeper})
	})
}
