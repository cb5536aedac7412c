package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A client-mode member keeps calling every server that lists it, so none considers it late or dead. That holds when it
// has more servers than it needs, and when it loses them all and turns to cached members outside its full view.
func TestServersKeepHearingFromClients(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := range testenv.ByTier[uint64](1, 1, 10) {
		nw := newNetwork(t, seed)
		nw.viewSize = 24
		nw.startServers(48)
		nw.advance(10 * time.Second)

		root := nw.nodes[0]
		for i := range 3 {
			client := nw.addNode(fmt.Sprint("client", i), root, pki.Client)
			client.step(func() { client.Introduce(nw.now, root.ID(), root.Introduction(client.ID())) })
		}
		nw.onEffects = func(server *testNode, e Effects) {
			for _, n := range e.Events {
				verdict := n.Kind == KindLate || n.Kind == KindDead
				if verdict && nw.byID[n.Peer].chain.Mode() == pki.Client {
					t.Errorf("seed %d: %s reported %s as %s: %s", seed, server.name, n.Name, n.Kind, n.Detail)
				}
			}
		}
		nw.advance(3 * time.Minute)

		oldest := nw.nodes[:nw.viewSize]
		for _, tn := range oldest {
			tn.kill()
		}
		nw.advance(time.Minute)

		for _, tn := range oldest {
			tn.start()
			nw.advance(100 * time.Millisecond)
		}
		nw.advance(time.Minute)
	}
}
