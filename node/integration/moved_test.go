package integration

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// move restarts a node at another port by occupying its old one. The returned function frees the old port.
func (tn *testNode) move() (free func()) {
	tn.nw.t.Helper()
	at := tn.Info().Gossip
	tn.stop()
	taken, err := tn.host.Listen(at)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	tn.start()
	if tn.Info().Gossip == at {
		tn.nw.t.Fatalf("%s did not move from %s", tn.name, at)
	}
	return func() { _ = taken.Close() }
}

// While a node is down, all others rotate their certificates ten times and move to other ports, so every address in its
// cache is stale. It still rejoins. If it kept its port, the others find it through their address caches, even if it had
// left gracefully. If it moved too, it finds them through a seed address.
func TestNodeRejoinsAfterAllPeersMoved(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, c := range []struct {
		name          string
		leaves, moves bool
		away          time.Duration
	}{
		{name: "killed", away: time.Minute},
		{name: "left gracefully", leaves: true, away: time.Minute},
		{name: "down for a long time", away: shorter(time.Hour)},
		{name: "moved as well", moves: true, away: time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) { allOthersMoved(t, c.leaves, c.moves, c.away) })
	}
}

// allOthersMoved takes one of six nodes down for at least the time away, moves the other five, and checks that the node
// rejoins. If leaves is set, the node stops gracefully instead of being killed. If moves is set, it returns at another
// port.
func allOthersMoved(t *testing.T, leaves, moves bool, away time.Duration) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 5)
		nw.advance(10 * time.Second) // the addresses are on disk
		gone := nodes[3]
		others := append(append([]*testNode{}, nodes[:3]...), nodes[4:]...)
		oldAddress := gone.Info().Gossip
		if leaves {
			gone.stop()
		} else {
			gone.kill()
		}
		for range 10 {
			nw.advance(away / 10)
			for _, a := range others {
				if _, err := a.Rotate(context.Background(), false); err != nil {
					t.Fatal(err)
				}
			}
		}
		var frees []func()
		for _, a := range others {
			frees = append(frees, a.move())
			nw.waitForAlivePeers(20*time.Second, others, 4)
		}
		nw.advance(time.Minute) // so that no node has only just started
		if moves {
			stop := nw.moveWithSeed(gone, oldAddress, others)
			defer stop()
		}
		gone.start()
		if (gone.Info().Gossip != oldAddress) != moves {
			t.Fatalf("the node is at %s and was at %s, want moved = %t", gone.Info().Gossip, oldAddress, moves)
		}
		took := nw.waitForAlivePeers(time.Minute, nodes, 5)
		t.Logf("rejoined after %s", took)
		stopAll(nodes)
		for _, free := range frees {
			free()
		}
		nw.advance(time.Second)
	})
}

// moveWithSeed occupies the old address of a stopped node, so that it starts at another port. It also gives that node a
// seed address, which is a load balancer in front of the others. The returned function releases both addresses.
func (nw *testNetwork) moveWithSeed(gone *testNode, oldAddress string, others []*testNode) (stop func()) {
	nw.t.Helper()
	taken, err := gone.host.Listen(oldAddress)
	if err != nil {
		nw.t.Fatal(err)
	}
	var backends []string
	for _, a := range others {
		backends = append(backends, a.Info().Gossip)
	}
	const seedAddress = "10.8.0.3:7401"
	gone.cfg.Seeds = []string{seedAddress}
	stopBalancer := runLoadBalancer(nw.t, nw, seedAddress, backends)
	return func() {
		stopBalancer()
		_ = taken.Close()
	}
}
