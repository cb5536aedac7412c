package node

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/driver"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
)

// rehouse gives a node that does not run another address and other ports.
func (tn *testNode) rehouse(ip string) {
	tn.host = tn.nw.net.Host(ip)
	tn.bind = tn.host.Listen
	free := net.JoinHostPort(ip, "0")
	tn.cfg.Gossip.Listen, tn.cfg.Register.Listen = free, free
}

// Hosts that have IPv6 only join, and find each other.
func TestIPv6Only(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder(func(tn *testNode) { tn.rehouse("fd00::1") })}
		for i := 1; i < 3; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0], func(tn *testNode) { tn.rehouse(fmt.Sprintf("fd00::%d", i+1)) }))
		}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		stopAll(nodes)
	})
}

// After days without power all nodes get other addresses, so that none is where any other knew it. A service that one of them had told of
// brings them together, although many meet in groups apart from each other first.
func TestAllMoveAtOnce(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const shared = "10.8.0.4:7401"
		nodes := []*testNode{nw.startFounder(func(tn *testNode) { tn.cfg.Services = []string{shared} })}
		for i := 1; i < 13; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, len(nodes)-1)
		nw.advance(2 * driver.Period) // it is on disk
		stopAll(nodes)
		nw.advance(72 * time.Hour)
		others := nodes[1:] // the one that was told of the service stays away
		var backends []string
		for i, a := range others {
			a.rehouse(fmt.Sprintf("10.5.0.%d", i+1))
			a.start()
			backends = append(backends, a.Info().Gossip)
		}
		stop := runLoadBalancer(t, nw, shared, backends)
		t.Logf("all list all after %s", nw.waitForAlivePeers(5*time.Minute, others, len(others)-1))
		stopAll(others)
		stop()
		nw.advance(time.Second)
	})
}

// A member that reaches none of those that it knew asks at the addresses of the token by which it had joined. Without the file it starts, too.
func TestAddressesOfTheTokenLeadBack(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		nodes := []*testNode{f, n}
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		nw.advance(2 * driver.Period)
		stopAll(nodes)
		for _, a := range nodes {
			forgetAddresses(t, a)
			a.start()
		}
		t.Logf("all list all after %s", nw.waitForAlivePeers(15*time.Second, nodes, 1))
		n.stop()
		forgetAddresses(t, n)
		if err := os.WriteFile(filepath.Join(n.dir, store.SeedsFile), []byte("\x00garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		n.start()
		stopAll(nodes)
	})
}
