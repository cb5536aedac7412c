package integration

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Four nodes join a new network, each with a token from the previous one. Every node then lists the other four.
func TestGrow(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 5; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[i-1]))
		}
		took := nw.waitForAlivePeers(10*time.Second, nodes, 4)
		t.Logf("complete after %s", took)
		stopAll(nodes)
	})
}

// At an RTT of 20 ms, all 16 members list a new one within a second of its join.
func TestNewMemberIsListedWithinASecond(t *testing.T) {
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
