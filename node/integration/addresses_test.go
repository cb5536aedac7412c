package integration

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
		const unresponsive = "10.99.0.1:7401"
		dropDials := func(tn *testNode) {
			withEcho(tn)
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == unresponsive {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, address)
			}
		}
		founder := nw.startFounder(dropDials)
		n1, n2 := nw.joinServer(1, founder, dropDials), nw.joinServer(2, founder, dropDials)
		nodes := []*testNode{founder, n1, n2}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		nw.advance(10 * time.Second)

		// Node n2 restarts with the unresponsive address first.
		working := n2.Info().Gossip
		n2.stop()
		n2.cfg.Gossip.Advertise = []string{unresponsive, working}
		n2.start()
		took := nw.waitForAlivePeers(time.Second, nodes, 2)
		t.Logf("all nodes see each other after %s", took)
		nw.waitFor(5*time.Second, "a peer holds both addresses", func() bool {
			p, err := n1.Snapshot(context.Background())
			return err == nil && len(peerNamed(p, "n2").Addresses) == 2
		})
		nw.advance(10 * time.Second)

		// Node n1 restarts, so it has to dial n2 again.
		n1.stop()
		n1.start()
		took = nw.waitForAlivePeers(time.Second, nodes, 2)
		t.Logf("all nodes see each other after %s", took)
		began := time.Now()
		if err := callEcho(n1.dialPeer("n2"), 0); err != nil || time.Since(began) > time.Second {
			t.Errorf("first application call: got %v after %s, want success within 1s", err, time.Since(began))
		}
		t.Logf("the first application call took %s", time.Since(began))
		nw.advance(time.Minute)
		for _, x := range nodes {
			p, err := x.Snapshot(context.Background())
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
