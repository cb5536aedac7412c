package node

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// move starts a node again at another port: its old one is taken meanwhile.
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

// TestAllOthersMoved: while a node is away all others rotate ten times and move to other ports. When it starts again, nobody is where
// it knew them. It comes back by itself: where it kept its own port the others find it through their reserves, also if it had said
// goodbye; where it moved as well, through a service.
func TestAllOthersMoved(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, c := range []struct {
		name           string
		goodbye, moves bool
		away           time.Duration
	}{
		{name: "killed", away: time.Minute},
		{name: "said goodbye", goodbye: true, away: time.Minute},
		{name: "was away for long", away: shorter(time.Hour)},
		{name: "moved as well", moves: true, away: time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) { allOthersMoved(t, c.goodbye, c.moves, c.away) })
	}
}

func allOthersMoved(t *testing.T, goodbye, moves bool, away time.Duration) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 5)
		nw.advance(10 * time.Second) // the addresses are on disk
		gone, others := nodes[3], append(append([]*testNode{}, nodes[:3]...), nodes[4:]...)
		was := gone.Info().Gossip
		if goodbye {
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
		nw.advance(time.Minute) // nobody has started just now
		if moves {
			stop := nw.lead(gone, was, others)
			defer stop()
		}
		gone.start()
		if (gone.Info().Gossip != was) != moves {
			t.Fatalf("it is at %s, and was at %s", gone.Info().Gossip, was)
		}
		t.Logf("back after %s", nw.waitForAlivePeers(time.Minute, nodes, 5))
		stopAll(nodes)
		for _, free := range frees {
			free()
		}
		nw.advance(time.Second)
	})
}

// lead takes the port of a node that is away, and gives it a service that leads to the others.
func (nw *testNetwork) lead(gone *testNode, was string, others []*testNode) (stop func()) {
	nw.t.Helper()
	taken, err := gone.host.Listen(was)
	if err != nil {
		nw.t.Fatal(err)
	}
	var backends []string
	for _, a := range others {
		backends = append(backends, a.Info().Gossip)
	}
	const shared = "10.8.0.3:7401"
	gone.cfg.Services = []string{shared}
	end := runLoadBalancer(nw.t, nw, shared, backends)
	return func() {
		end()
		_ = taken.Close()
	}
}
