package node

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// TestGrow founds a network and joins four more by tokens of different members: every node lists the other four.
func TestGrow(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 5; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[i-1]))
		}
		t.Logf("complete after %s", nw.waitForAlivePeers(10*time.Second, nodes, 4))
		stopAll(nodes)
	})
}

// TestPushedContactIsListed holds the bound on how long a newcomer waits: all of 16 others list it within a second of its
// first beat, at a latency of 20 ms.
func TestPushedContactIsListed(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 10*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 16; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 15)
		late := nw.joinServer(16, nodes[3])
		took := nw.waitForAlivePeers(time.Second, nodes, 16)
		t.Logf("listed by all after %s", took)
		stopAll(append(nodes, late))
	})
}
