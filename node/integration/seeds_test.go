package integration

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// changeAddress gives a stopped node a new IP address and new ports.
func (tn *testNode) changeAddress(ip string) {
	tn.host = tn.nw.net.Host(ip)
	tn.bind = tn.host.Listen
	free := net.JoinHostPort(ip, "0")
	tn.cfg.Gossip.Listen, tn.cfg.Register.Listen = free, free
}

// Hosts that have only IPv6 addresses join and find each other.
func TestIPv6Only(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder(func(tn *testNode) { tn.changeAddress("fd00::1") })}
		for i := 1; i < 3; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0], func(tn *testNode) { tn.changeAddress(fmt.Sprintf("fd00::%d", i+1)) }))
		}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		stopAll(nodes)
	})
}

// After days without power, all nodes start at new addresses, so every cached address is stale. A seed address that one
// node had gossiped reunites them, although they first meet in separate groups.
func TestAllMoveAtOnce(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const seedAddress = "10.8.0.4:7401"
		nodes := []*testNode{nw.startFounder(func(tn *testNode) { tn.cfg.Seeds = []string{seedAddress} })}
		for i := 1; i < 13; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, len(nodes)-1)
		nw.advance(2 * core.HookPeriod) // until the seed address is on disk
		stopAll(nodes)
		nw.advance(72 * time.Hour)
		others := nodes[1:] // the node that has the seed address configured stays down
		var backends []string
		for i, a := range others {
			a.changeAddress(fmt.Sprintf("10.5.0.%d", i+1))
			a.start()
			backends = append(backends, a.Info().Gossip)
		}
		stop := runLoadBalancer(t, nw, seedAddress, backends)
		took := nw.waitForAlivePeers(5*time.Minute, others, len(others)-1)
		t.Logf("all nodes see each other after %s", took)
		stopAll(others)
		stop()
		nw.advance(time.Second)
	})
}

// A member that reaches none of its known peers tries the addresses of the token with which it joined. It also starts
// if the file that stores them is corrupt.
func TestTokenAddressesServeAsSeeds(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		nodes := []*testNode{f, n}
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		nw.advance(2 * core.HookPeriod)
		stopAll(nodes)
		for _, a := range nodes {
			forgetAddresses(t, a)
			a.start()
		}
		took := nw.waitForAlivePeers(15*time.Second, nodes, 1)
		t.Logf("all nodes see each other after %s", took)
		n.stop()
		forgetAddresses(t, n)
		if err := os.WriteFile(filepath.Join(n.dir, store.SeedsFile), []byte("\x00garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		n.start()
		stopAll(nodes)
	})
}
