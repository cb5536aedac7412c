package node

import (
	"context"
	"net"
	"testing"
	"time"
)

// A node advertises an unresponsive address before its working one. Restarted peers reach it at the second address
// within a second, and so do application calls.
func TestTwoAddresses(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const dead = "10.99.0.1:7401"
		dropDials := func(tn *testNode) {
			withEcho(tn)
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == dead {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, address)
			}
		}
		f := nw.startFounder(dropDials)
		a, b := nw.joinServer(1, f, dropDials), nw.joinServer(2, f, dropDials)
		nodes := []*testNode{f, a, b}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		nw.advance(10 * time.Second)
		good := b.Info().Gossip
		b.stop()
		b.cfg.Gossip.Advertise = []string{dead, good}
		b.start()
		t.Logf("all nodes see each other after %s", nw.waitForAlivePeers(time.Second, nodes, 2))
		nw.waitFor(5*time.Second, "a peer holds both addresses", func() bool {
			p, err := a.Picture(context.Background())
			return err == nil && len(peerNamed(p, "n2").Addresses) == 2
		})
		nw.advance(10 * time.Second)
		a.stop()
		a.start()
		t.Logf("all nodes see each other after %s", nw.waitForAlivePeers(time.Second, nodes, 2))
		began := time.Now()
		if err := callEcho(a.dialPeer("n2"), 0); err != nil || time.Since(began) > time.Second {
			t.Errorf("first application call: got %v after %s, want success within 1s", err, time.Since(began))
		}
		t.Logf("the first application call took %s", time.Since(began))
		nw.advance(time.Minute)
		for _, x := range nodes {
			p, err := x.Picture(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			for _, peer := range p.Gossip.Peers {
				if peer.Unreachable {
					t.Errorf("%s finds %s unreachable", x.name, peer.Name)
				}
			}
		}
		stopAll(nodes)
	})
}
