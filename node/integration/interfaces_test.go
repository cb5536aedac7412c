package integration

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// ips parses IP addresses.
func ips(texts ...string) (out []netip.Addr) {
	for _, t := range texts {
		out = append(out, netip.MustParseAddr(t))
	}
	return out
}

// wildcardListener is a listener that reports being bound to all interfaces.
type wildcardListener struct{ net.Listener }

func (e wildcardListener) Addr() net.Addr {
	a := *e.Listener.Addr().(*net.TCPAddr)
	a.IP = net.IPv6unspecified
	return &a
}

// When its host's addresses change, a running node advertises the new ones within seconds, also in tokens. While the
// host has none, the node keeps the last ones.
func TestNewHostAddressIsAdvertised(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var hostAddresses atomic.Pointer[[]netip.Addr]
		setAddresses := func(texts ...string) { list := ips(texts...); hostAddresses.Store(&list) }
		setAddresses("10.0.0.2")
		founder := nw.startFounder()
		n := nw.joinServer(1, founder, func(tn *testNode) {
			bind := tn.bind
			tn.bind = func(address string) (net.Listener, error) {
				l, err := bind(address)
				return wildcardListener{l}, err
			}
			tn.hosts = func() []netip.Addr { return *hostAddresses.Load() }
		})
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n}, 1)
		_, port, _ := net.SplitHostPort(n.Info().Gossip)
		advertises := func(hosts ...string) func() bool {
			var want []string
			for _, h := range hosts {
				want = append(want, net.JoinHostPort(h, port))
			}
			return func() bool { p := founder.peer(n.ID()); return p != nil && slices.Equal(p.Addresses, want) }
		}
		nw.waitFor(time.Second, "the peer sees the initial address", advertises("10.0.0.2"))
		setAddresses("10.0.0.2", "10.3.0.2")
		// Other changes to the member record must not hide this one.
		testutil.NoError(nw.t, n.SetTags(nw.t.Context(), map[string]string{"zone": "eu"}))
		testutil.NoError(nw.t, n.Reload(nw.t.Context(), n.cfg))
		nw.waitFor(5*time.Second, "the peer sees both addresses", advertises("10.0.0.2", "10.3.0.2"))
		setAddresses() // none
		nw.advance(10 * time.Second)
		setAddresses("10.0.0.2")
		nw.waitFor(5*time.Second, "the peer sees only the first address", advertises("10.0.0.2"))
		if hosts := n.parts.Dialer.TokenAddresses(); len(hosts) != 1 || hosts[0][:9] != "10.0.0.2:" {
			t.Errorf("token addresses: got %v, want only 10.0.0.2", hosts)
		}
		if events := n.eventDetails("address"); len(events) != 2 { // one for the added address and one for its removal
			t.Errorf("got address events %s, want 2", fmt.Sprint(events))
		}
		stopAll([]*testNode{founder, n})
	})
}

// A laptop is a host that changes networks. Its connections from the old one vanish.
type laptop struct{ moved atomic.Bool }

// configure makes the node dial from the laptop's current address. Once moved is set, earlier connections go silent.
func (l *laptop) configure(tn *testNode) {
	var neverGone atomic.Bool
	current := func() (ip string, gone *atomic.Bool) {
		if l.moved.Load() {
			return "198.18.2.2", &neverGone
		}
		return "198.18.1.2", &l.moved
	}
	tn.hosts = func() []netip.Addr { ip, _ := current(); return ips(ip) }
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		ip, gone := current()
		conn, err := tn.nw.net.Host(ip).Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return vanishing{conn, gone}, nil
	}
}

// A relayed server and a client move to another network at the same time. Within six seconds, calls work again in all
// directions, and no node is declared dead.
func TestLaptopChangesNetworks(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		var l laptop
		relay, other := n.public[0], n.edges[0]
		edge := n.addEdge(l.configure)
		n.settle(1)
		client := n.joinClient(50, relay, l.configure)
		n.others = append(n.others, client)
		n.advance(10 * time.Second)
		paths := []grpc.ClientConnInterface{
			edge.dialPeer(other.name), other.dialPeer(edge.name), relay.dialPeer(edge.name), client.dialPeer(relay.name),
		}
		for _, conn := range paths {
			testutil.NoError(n.t, callEcho(conn, 0))
		}
		l.moved.Store(true)
		n.waitFor(6*time.Second, "calls work in all directions", func() bool {
			ctx, cancel := context.WithTimeout(n.t.Context(), 500*time.Millisecond)
			defer cancel()
			return !slices.ContainsFunc(paths, func(conn grpc.ClientConnInterface) bool { return callEchoContext(ctx, conn) != nil })
		})
		n.expectNoAlarm(gossip.KindDead)
	})
}

// A host with two networks loses the address that a stream uses. As with TCP, the stream survives if the
// address returns soon.
func TestStreamSurvivesABriefLossOfItsAddress(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var addressGone atomic.Bool
		var missed atomic.Int32 // how often the node has read its addresses while that one was gone
		var received atomic.Int64
		server := nw.startFounder(withEcho, serveBulk(&received))
		n := nw.joinServer(1, server, func(tn *testNode) {
			tn.hosts = func() []netip.Addr {
				if addressGone.Load() {
					missed.Add(1)
					return ips("10.9.9.9")
				}
				return ips("10.0.0.2", "10.9.9.9")
			}
		})
		nw.advance(10 * time.Second)
		s, err := n.dialPeer(server.name).NewStream(nw.t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Bulk/Up")
		if err != nil {
			nw.t.Fatal(err)
		}
		var ended atomic.Bool
		go func() {
			_ = sink(s, &received)
			ended.Store(true)
		}()
		addressGone.Store(true)
		nw.waitFor(10*time.Second, "the node misses the address", func() bool { return missed.Load() > 0 })
		addressGone.Store(false)
		nw.advance(10 * time.Second)
		if ended.Load() {
			t.Error("a brief loss ended the stream")
		}
		addressGone.Store(true)
		nw.waitFor(7*time.Second, "a lasting loss ends the stream", ended.Load)
	})
}
