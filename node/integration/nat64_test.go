package integration

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/pki"
)

// gatewayPrefix is a network-specific NAT64 prefix, which can carry the private addresses of a testNetwork.
var gatewayPrefix = netip.MustParsePrefix("2001:db8:64::/96")

var errNoRoute = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ENETUNREACH}

// ipv4Only configures a node that serves test.Echo and has no IPv6 route.
func ipv4Only(tn *testNode) {
	withEcho(tn)
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "[") {
			return nil, errNoRoute
		}
		return dial(ctx, address)
	}
}

// behindNAT64 configures a node that serves test.Echo, and reaches IPv4 addresses only under gatewayPrefix.
func behindNAT64(tn *testNode) {
	const ip = "2001:db8::2"
	withEcho(tn)
	gateway := tn.dial
	tn.bind = tn.nw.net.Host(ip).Listen
	tn.cfg.Gossip.Listen = "[" + ip + "]:0"
	tn.cfg.Register.Listen = tn.cfg.Gossip.Listen
	tn.hosts = func() []netip.Addr { return []netip.Addr{netip.MustParseAddr(ip)} }
	tn.editOptions = func(o *instance.Options) { o.HasRoute = netip.Addr.Is6 }
	tn.resolve = func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("2001:db8:64::192.0.0.170")}, nil
	}
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		to, _ := netip.ParseAddrPort(address)
		if !gatewayPrefix.Contains(to.Addr()) {
			return nil, errNoRoute
		}
		embedded, _ := netip.AddrFromSlice(to.Addr().AsSlice()[12:])
		return gateway(ctx, netip.AddrPortFrom(embedded, to.Port()).String())
	}
}

// An IPv6-only node joins IPv4-only members through NAT64 and calls them. In server mode, it takes them as its relays, so
// that they can call it too.
func TestIPv6OnlyNodeBehindNAT64(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		vm := nw.startFounder(ipv4Only)
		db := nw.joinServer(1, vm, ipv4Only)
		for i, mode := range []pki.Mode{pki.Client, pki.Server} {
			laptop := nw.joinAs(mode, 2+i, vm, behindNAT64)
			nw.settle()
			if err := callEcho(laptop.dialPeer(db.name), 0); err != nil {
				t.Errorf("call from the node in %s mode: %v", mode, err)
			}
			if mode == pki.Server {
				nw.waitFor(10*time.Second, "the node has two relays", func() bool { return len(laptop.relayNames()) == 2 })
				if err := callEcho(db.dialPeer(laptop.name), 0); err != nil {
					t.Errorf("call to the node: %v", err)
				}
			}
			laptop.stop()
		}
	})
}

// A member that cannot call a node behind NAT64 does not conclude that the node cannot call it either. It would stop
// offering to relay, and the node could never take it as its relay.
func TestCallerBehindNAT64LeavesItsPeerReachable(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		vm := nw.startFounder(ipv4Only)
		nw.joinServer(1, vm, ipv4Only) // a member tests its reachability only while it has an active peer
		laptop := nw.joinServer(2, vm, behindNAT64, func(tn *testNode) { tn.cfg.Relay.Use = []string{config.RelayNone} })
		nw.advance(30 * time.Second)
		if status := vm.gossipSnapshot().Relay; status.Needed {
			t.Errorf("the IPv4 member wants a relay: %v", status.Failures)
		}
		laptop.changeRelay(func(c *config.Relay) { c.Use = config.Default().Relay.Use })
		nw.waitFor(10*time.Second, "the node has a relay", func() bool { return len(laptop.relayNames()) > 0 })
	})
}

// Without NAT64, a join says what the machine lacks. A program's own dialer gets addresses unchanged, and causes no lookup.
func TestJoinWithoutIPv4Route(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		vm := nw.startFounder()
		var lookups atomic.Int32
		withoutDNS64 := func(tn *testNode) {
			tn.resolve = func(context.Context, string) ([]netip.Addr, error) {
				lookups.Add(1)
				return []netip.Addr{netip.MustParseAddr("192.0.0.170")}, nil
			}
		}
		program := nw.startUnjoined(1, behindNAT64, withoutDNS64, func(tn *testNode) { tn.editOptions = nil })
		_, err := program.Join(nw.t.Context(), vm.newToken(node.NominateRequest{}), "")
		if err == nil || lookups.Load() > 0 {
			t.Errorf("join with a custom dialer: got %v after %d lookups, want an error and none", err, lookups.Load())
		}
		program.stop()

		laptop := nw.startUnjoined(2, behindNAT64, withoutDNS64)
		_, err = laptop.Join(nw.t.Context(), vm.newToken(node.NominateRequest{}), "")
		expectErrorContains(t, err, "(this machine has no IPv4 route, and DNS names no NAT64 gateway)") // commands match this text
	})
}
