package integration

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/proto/reason"
)

const proxyAddress = "10.0.8.1:3128"

// A connectProxy is an HTTP proxy, and the only host that resolves the name vm.example.
type connectProxy struct {
	stop context.CancelFunc // also closes its connections

	mu    sync.Mutex
	asked []string
}

// connectProxy starts an HTTP proxy at proxyAddress, which waits for delay before each connection that it opens.
func (nw *testNetwork) connectProxy(delay time.Duration) *connectProxy {
	host := nw.net.Host("10.0.8.1")
	l, err := host.Listen(proxyAddress)
	testutil.NoError(nw.t, err)
	ctx, stop := context.WithCancel(nw.t.Context())
	context.AfterFunc(ctx, func() { _ = l.Close() })
	p := &connectProxy{stop: stop}
	serve := func(c net.Conn) {
		context.AfterFunc(ctx, func() { _ = c.Close() })
		req, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil {
			return
		}
		p.mu.Lock()
		p.asked = append(p.asked, req.Host)
		p.mu.Unlock()
		pipeTo(c, func(ctx context.Context, address string) (net.Conn, error) {
			nw.advance(delay)
			to, err := host.Dial(ctx, address)
			if err == nil {
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
			}
			return to, err
		}, strings.Replace(req.Host, "vm.example", "10.0.0.1", 1))
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go serve(c)
		}
	}()
	return p
}

// behindProxy lets a node connect to nothing but the proxy, and resolve no name but localhost.example.
func behindProxy(tn *testNode) {
	dial := tn.dial
	tn.cfg.Outbound.Proxy = "http://" + proxyAddress
	tn.resolve = func(_ context.Context, host string) ([]netip.Addr, error) {
		if host == "localhost.example" {
			return ips("127.0.0.1"), nil
		}
		return nil, errors.New("no name server")
	}
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address != proxyAddress {
			tn.nw.t.Errorf("%s dials %s directly", tn.name, address)
		}
		return dial(ctx, address)
	}
}

// A member behind a proxy joins, gets a relay, calls and is called, although the proxy takes longer to connect than the
// timeout of a direct dial. Only the proxy can resolve the founder's name.
func TestMemberBehindASlowProxy(t *testing.T) {
	advertiseName := func(tn *testNode) { tn.cfg.Gossip.Advertise = []string{"vm.example:443"} }
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		proxy := nw.connectProxy(1200 * time.Millisecond)
		vm := nw.startFounder(onePort, withEcho, advertiseName)
		edge := nw.joinServer(1, vm, func(tn *testNode) {
			behindProxy(tn)
			withEcho(tn)
			tn.cfg.Gossip.Advertise = []string{"192.168.1.2:7401"} // unreachable, so it needs a relay
			tn.cfg.Seeds = []string{"vm.example:443"}
		})
		edge.awaitRelayEvent(time.Minute, "now reachable through relay")
		nw.advance(5 * time.Second)
		testutil.NoError(t, callEcho(edge.dialPeer(vm.name), 0))
		testutil.NoError(t, callEcho(vm.dialPeer(edge.name), 0))
		if seeds, _ := edge.parts.Dialer.Seeds(nw.t.Context()); len(seeds) != 1 || seeds[0].Error != "" {
			t.Errorf("got seeds %+v, want one without an error", seeds)
		}
		stopAll([]*testNode{edge, vm})
		proxy.stop()
		nw.advance(time.Minute)
	})
}

// A node behind a proxy checks a peer's address only if it can resolve the address itself. If the proxy is down, the
// check is inconclusive and the peer stays alive.
func TestReachabilityCheckThroughAProxy(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		proxy := nw.connectProxy(0)
		vm := nw.startFounder()
		n := nw.joinServer(1, vm, behindProxy)
		defer stopAll([]*testNode{n, vm})
		nw.waitForAlivePeers(10*time.Second, []*testNode{n, vm}, 1)
		// reach has n check an address on behalf of vm. ErrBusy means that the check is inconclusive.
		reach := func(address string) error {
			return n.parts.Dialer.Reach(nw.t.Context(), vm.ID(), gossip.ReachRequest{Address: address, Observed: "10.0.0.1"})
		}
		testutil.NoError(t, reach(vm.Info().Gossip))
		expectErrorContains(t, reach("localhost.example:443"), "refusing to dial loopback address")
		if err := reach("vm.example:443"); !errors.Is(err, transport.ErrBusy) {
			t.Errorf("a name that only the proxy resolves: got %v, want ErrBusy", err)
		}
		proxy.mu.Lock()
		if slices.ContainsFunc(proxy.asked, func(a string) bool { return !strings.HasPrefix(a, "10.0.0.1:") }) {
			t.Errorf("the proxy was asked for %v, want only the peer's IP address", proxy.asked)
		}
		proxy.mu.Unlock()

		proxy.stop()
		nw.advance(30 * time.Second)
		if err := reach(vm.Info().Gossip); !errors.Is(err, transport.ErrBusy) {
			t.Errorf("while the proxy is down: got %v, want ErrBusy", err)
		}
		if dead := n.eventDetails(gossip.KindDead); len(dead) > 0 { // the peer's own calls still arrive
			t.Errorf("the proxy's outage killed the peer: %v", dead)
		}
	})
}

// A reload sets a proxy at which nothing listens. The node reports a finding about it without a restart.
func TestWrongProxyShowsAtOnce(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		vm := nw.startFounder()
		n := nw.joinServer(1, vm, func(*testNode) {})
		defer stopAll([]*testNode{n, vm})
		nw.waitForAlivePeers(10*time.Second, []*testNode{n, vm}, 1)
		n.cfg.Outbound.Proxy = "http://" + proxyAddress
		n.reload(n.cfg)
		nw.waitFor(30*time.Second, "a finding blames the proxy", func() bool {
			return strings.Contains(strings.Join(n.findings(), "\n"), "check the proxy and the setting outbound.proxy: cannot connect")
		})
		if got := n.adminSnapshot().Dials[vm.ID()].Failures; len(got) == 0 || got[0].Reason != reason.Proxy {
			t.Errorf("got the dial failures %v, want the proxy as their reason", got)
		}
		nw.waitFor(30*time.Second, "a call keeps the reason of its dial", func() bool {
			_, err := n.parts.Self.Ping(nw.t.Context(), vm.ID())
			return errors.Is(err, reason.Proxy)
		})
	})
}

// A dial whose SYN is lost hangs, because TCP repeats a SYN only after a second. Neither a join nor a call fails because
// of that.
func TestLostSYNFailsNothing(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var dialsToLose atomic.Int32 // how many of the next dials hang
		dialsToLose.Store(3)         // more dials than one attempt to join makes
		f := nw.startFounder(withEcho)
		n := nw.joinServer(1, f, func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if dialsToLose.Add(-1) >= 0 {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, address)
			}
		})
		defer stopAll([]*testNode{n, f})
		nw.advance(10 * time.Second)
		dialsToLose.Store(1)
		if err := callEcho(n.dialPeer(f.name), 0); err != nil || dialsToLose.Load() > 0 {
			t.Errorf("a call whose first SYN is lost: %v", err)
		}
	})
}
