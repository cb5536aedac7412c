package node

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// forget asks the network, through this node, to forget a peer.
func (tn *testNode) forget(id pki.ID) admin.Forgotten {
	t := tn.nw.t
	t.Helper()
	f, err := adminBackend{tn.Node}.Forget(t.Context(), []pki.ID{id})
	testutil.NoError(t, err)
	return f
}

// untilListedAs waits until each observer lists the peer in the given state.
func (nw *testNetwork) untilListedAs(state view.State, id pki.ID, observers ...*testNode) {
	for _, a := range observers {
		nw.waitFor(time.Minute, "the peer is "+state.String(), func() bool {
			p := a.peer(id)
			return p != nil && p.State == state
		})
	}
}

func TestForgetRemovesOnlyDeadOrDepartedPeers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		b, c := nw.joinServer(1, f), nw.joinServer(2, f)
		all, id := []*testNode{f, b, c}, c.ID()
		for round, stop := range []struct {
			do    func()
			state view.State
		}{{c.kill, view.Dead}, {c.stop, view.Left}} {
			nw.waitForAlivePeers(rejoinTimeout, all, 2)
			nw.advance(10 * time.Second)
			if got := f.forget(id); got.Forgot != 0 || len(got.Failed) != 3 || f.alivePeers() != 2 || b.alivePeers() != 2 {
				nw.t.Fatalf("a live peer was forgotten: %+v", got)
			}
			stop.do()
			nw.untilListedAs(stop.state, id, f, b)
			if got := b.forget(id); got.Forgot != 2 || len(got.Failed) != 0 || got.Coverage != fanout.Complete {
				t.Errorf("forget: got %+v, want both nodes to forget the peer", got)
			}
			nw.advance(time.Minute)
			if got := f.forget(id); got.Unlisted != 2 || len(got.Failed) != 0 {
				t.Errorf("second forget: got %+v, want the peer unlisted on both nodes", got)
			}
			list, err := f.AllPeers(nw.t.Context(), nil)
			if err != nil || len(list.Peers) != 1 || f.peer(id) != nil || b.peer(id) != nil {
				t.Errorf("the %s peer is still listed: %+v, %v", stop.state, list, err)
			}
			if events := f.eventDetails(gossip.KindForgotten); len(events) != round+1 {
				t.Errorf("got events %q, want %d", events, round+1)
			}
			c.start()
		}
		nw.waitForAlivePeers(rejoinTimeout, all, 2)
		stopAll(all)
	})
}

func TestClientsCannotClearAlerts(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		b, dies, client := nw.joinServer(1, f), nw.joinServer(2, f), nw.newNode(3)
		id := dies.ID()
		client.start()
		_, err := client.Join(nw.t.Context(), f.newToken(gossip.NominateRequest{Mode: pki.Client}), "")
		testutil.NoError(nw.t, err)
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{client}, 3)
		nw.advance(10 * time.Second)
		dies.kill()
		nw.untilListedAs(view.Dead, id, f, b, client)

		if got := client.forget(id); len(got.Failed) != 2 || f.peer(id) == nil || b.peer(id) == nil || client.peer(id) != nil {
			t.Errorf("a client must forget a peer only locally: %+v", got)
		}
		f.forget(id)
		if got := client.forget(id); len(got.Failed) != 0 {
			t.Errorf("after the servers forgot the peer: got %+v, want no failures", got)
		}
	})
}

// A node that still lists the peer as dead must not bring it back to one with a short dead.keep.
func TestShortDeadKeep(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		brief := nw.joinServer(1, f, func(tn *testNode) { tn.cfg.Dead.Keep = 30 * time.Second })
		dies := nw.joinServer(2, f)
		id := dies.ID()
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, brief, dies}, 2)
		nw.advance(10 * time.Second)
		dies.kill()
		nw.untilListedAs(view.Dead, id, brief)
		if took := nw.waitFor(35*time.Second, "the dead peer is forgotten", func() bool { return brief.peer(id) == nil }); took < 25*time.Second {
			t.Errorf("the peer was forgotten after %s, want at least 25s", took)
		}
		nw.advance(time.Minute)
		if brief.peer(id) != nil || f.peer(id) == nil || len(brief.eventDetails(gossip.KindForgotten)) != 1 {
			t.Errorf("want only the node with the short dead.keep to forget the peer, with one event; got events %q",
				brief.eventDetails(gossip.KindForgotten))
		}
		stopAll([]*testNode{f, brief})
	})
}
