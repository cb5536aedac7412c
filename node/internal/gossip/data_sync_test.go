package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// replicatingNetwork returns three idle nodes with the same hash. All but the last one replicate.
func replicatingNetwork(t *testing.T) (nw *testNetwork, observer, same, off *testNode) {
	t.Helper()
	nw = convergedNetwork(t, 3, 3, time.Second)
	for i, n := range nw.nodes {
		n.step(func() {
			n.Hold(7)
			n.Give(i < 2)
		})
	}
	nw.advance(3 * time.Minute)
	observer = nw.nodes[0]
	if got := observer.overallDataSync(); got != SyncSame {
		t.Fatalf("the verdict is %s, want same", got)
	}
	return nw, observer, nw.nodes[1], nw.nodes[2]
}

// A verdict of same needs a current report from every active peer, because an old one may be from before the peer
// turned replication on or lost its data.
func TestOutdatedDataReportsProveNothing(t *testing.T) {
	for name, outdate := range map[string]func(nw *testNetwork, observer, peer *testNode){
		"became active again": func(_ *testNetwork, observer, peer *testNode) {
			observer.deactivate(peer.ID())
			observer.activate(peer.ID())
		},
		"restarted": func(nw *testNetwork, observer, peer *testNode) {
			record := *peer.ownRecord
			record.Sequence++
			record.Epoch++
			record.Incarnation++
			observer.storeRecord(nw.now, &record)
		},
		"last spoke before a change that the others have": func(nw *testNetwork, observer, _ *testNode) {
			observer.Hold(8)
			observer.takeDataReport(nw.nodes[1].ID(), true, 8)
		},
		"is late": func(_ *testNetwork, observer, peer *testNode) { observer.view.Get(peer.ID()).State = view.Late },
	} {
		nw, observer, _, off := replicatingNetwork(t)
		outdate(nw, observer, off)
		if got := observer.overallDataSync(); got != SyncUnknown {
			t.Errorf("after a peer %s, the verdict is %s, want unknown", name, got)
		}
	}
}

// A peer that stops responding holds up the verdict until it answers, is dead, or turns out to be merely unreachable.
func TestSuspendedPeerIsAwaited(t *testing.T) {
	type cut func(from, to, observer, peer *testNode) bool
	frozen := func(from, to, _, peer *testNode) bool { return from == peer || to == peer }
	apart := func(from, to, observer, peer *testNode) bool {
		return from == observer && to == peer || from == peer && to == observer
	}
	for name, c := range map[string]struct {
		cut     cut
		returns bool
		state   view.State // of the peer, once the verdict is same
	}{
		"dies":           {cut: frozen, state: view.Dead},
		"answers":        {cut: frozen, returns: true, state: view.Alive},
		"is unreachable": {cut: apart, state: view.Alive},
	} {
		t.Run(name, func(t *testing.T) {
			nw, observer, other, peer := replicatingNetwork(t)
			nw.partitioned = func(from, to *testNode) bool { return c.cut(from, to, observer, peer) }
			observer.Hold(8)
			other.Hold(8)
			observer.takeDataReport(other.ID(), true, 8)

			observer.step(func() { observer.unreached(nw.now, peer.ID()) })
			if got := observer.overallDataSync(); got != SyncUnknown {
				t.Fatalf("after the suspension, the verdict is %s, want unknown", got)
			}

			if c.returns {
				nw.partitioned = func(_, _ *testNode) bool { return false }
			}
			nw.waitFor(time.Minute, func() string {
				if got := observer.overallDataSync(); got != SyncSame {
					return "the verdict is " + string(got)
				}
				return ""
			})
			if got := observer.stateOf(peer.ID()); got != c.state {
				t.Errorf("the verdict became same while the peer was %s, want %s", got, c.state)
			}
		})
	}
}

// A peer that has not confirmed the set of alive members still prevents convergence after its suspension.
func TestSuspendedPeerPreventsConvergence(t *testing.T) {
	nw, observer, _, peer := replicatingNetwork(t)
	observer.view.Get(peer.ID()).AliveHash++
	observer.step(func() { observer.unreached(nw.now, peer.ID()) })

	if got, want := observer.Snapshot(nw.now).Disagree, []pki.ID{peer.ID()}; !slices.Equal(got, want) {
		t.Errorf("the peers that disagree are %v, want %v", got, want)
	}
}

// Peers learn at once that a node has turned replication on, although exchanges are rare in an idle network.
func TestTurningReplicationOnIsAnnounced(t *testing.T) {
	for name, turnOn := range map[string]func(n *testNode){
		"Give": func(n *testNode) { n.Give(true) },
		"Give during an exchange": func(n *testNode) {
			n.announceGiving(n.nw.now)
			n.runEarlyExchanges(n.nw.now)
			n.Give(true)
			n.runEarlyExchanges(n.nw.now)
		},
		"Configure": func(n *testNode) {
			settings := n.cfg.Settings
			settings.Gives = true
			if err := n.Configure(n.nw.now, settings); err != nil {
				t.Fatal(err)
			}
		},
	} {
		nw, first, second, off := replicatingNetwork(t)
		if got := off.overallDataSync(); got != SyncOff {
			t.Errorf("the verdict of a node that does not replicate is %s, want off", got)
		}
		off.step(func() { turnOn(off) })
		nw.advance(300 * time.Millisecond)
		for _, observer := range []*testNode{first, second} {
			if got := observer.dataSync(observer.view.Get(off.ID())); got != SyncSame {
				t.Errorf("after %s, %s considers the peer %s, want same", name, observer.name, got)
			}
		}
	}
}

// The data signature of a peer that is not active is not updated, so it yields neither a divergence nor a warning about
// its dimension.
func TestInactivePeersAreNotCompared(t *testing.T) {
	nw, observer, alike, wider := replicatingNetwork(t)
	means := [][]float64{{1}, {2}, {1, 2}}
	nw.advance(500 * time.Millisecond) // away from the last automatic heartbeat
	for range 10 {
		for i, n := range nw.nodes {
			n.publishManually()
			n.mustPublish(t, signatureOf(means[i]...))
		}
		nw.advance(time.Second)
	}
	compared := func() (hasDivergence, hasOtherDimension bool) {
		_, hasDivergence = observer.divergence(observer.view.Get(alike.ID()))
		_, others := observer.OtherDimensions()
		return hasDivergence, len(others) > 0
	}
	if divergence, dimension := compared(); !divergence || !dimension {
		t.Fatalf("active peers: got a divergence %t and another dimension %t, want both", divergence, dimension)
	}
	observer.deactivate(alike.ID())
	observer.deactivate(wider.ID())
	if divergence, dimension := compared(); divergence || dimension {
		t.Errorf("inactive peers: got a divergence %t and another dimension %t, want neither", divergence, dimension)
	}
	observer.view.Get(alike.ID()).State = view.Dead
	if divergence, _ := compared(); !divergence {
		t.Error("a dead peer has lost its last divergence")
	}
}

// A client-mode node does not replicate, whatever its settings and its peers' hashes.
func TestClientIsNeverInSync(t *testing.T) {
	nw, observer, _, _ := replicatingNetwork(t)
	client := nw.addNode("client", observer, pki.Client)
	client.step(func() {
		client.Hold(7)
		client.Give(true)
	})
	nw.advance(10 * time.Second)
	if got := client.overallDataSync(); got != SyncOff {
		t.Errorf("the verdict is %s, want off", got)
	}
}
