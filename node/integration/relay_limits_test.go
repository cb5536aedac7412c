package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/health"
)

// pathThrough returns the addresses for dialing a peer only through the relay at the given address.
func pathThrough(relay string) []string { return view.Paths(nil, []view.Relay{{Address: relay}}) }

// through returns a connection to an edge through the relay at the given address.
func (a *attacker) through(relay string, edge pki.ID) *grpc.ClientConn {
	a.nw.t.Helper()
	conn, err := a.pool.Conn(edge, pathThrough(relay))
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return conn
}

// rawCall opens an echo stream to an edge through a relay. The returned channel receives the error that ends the stream.
func (n *natNetwork) rawCall(from *attacker, relay, edge *testNode) chan error {
	n.t.Helper()
	conn := from.pool.Channel(edge.ID(), pathThrough(relay.Info().Gossip), func(context.Context) []string { return nil })
	s, err := conn.NewStream(n.t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, echoStream)
	if err == nil {
		err = errors.Join(s.SendMsg(durationpb.New(0)), s.RecvMsg(new(durationpb.Duration)))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.RecvMsg(new(durationpb.Duration)) }()
	return ended
}

// attach asks a relay to accept the attacker as an edge with the given member record. It returns the stream, and the error
// of the relay's first response.
func (a *attacker) attach(relay *testNode, record *view.MemberRecord) (grpc.BidiStreamingClient[gossippb.RelayRequest, gossippb.RelayResponse], error) {
	stream, err := a.gossip(relay).Relay(a.nw.t.Context())
	if err == nil {
		_ = stream.Send(&gossippb.RelayRequest{Contact: wire.Envelope(record.Envelope)})
		_, err = stream.Recv()
	}
	return stream, err
}

// Only a server-mode member with its own record can become an edge, and only at a node that offers to relay. Only members
// can call through a relay.
func TestWhoMayUseARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		pub := n.public[0]
		member := n.admittedAttacker("10.9.0.1", pub, pki.Server)
		client := n.admittedAttacker("10.9.0.2", pub, pki.Client)
		outsider := n.unauthenticatedAttacker("10.9.0.3", pub)
		_, err := client.attach(pub, client.memberRecord())
		n.expectCode("a client as an edge", err, codes.PermissionDenied)
		_, err = outsider.attach(pub, outsider.memberRecord())
		n.expectCode("a non-member as an edge", err, codes.PermissionDenied)
		_, err = member.attach(pub, n.edges[0].parts.Self.MemberRecord())
		n.expectCode("a member with another's record", err, codes.InvalidArgument)

		_, err = transport.Ping(n.t.Context(), outsider.through(pub.Info().Gossip, n.edges[0].ID()))
		n.expectCode("a non-member's call through the relay", err, codes.PermissionDenied)
		if _, err = transport.Ping(n.t.Context(), member.through(pub.Info().Gossip, n.edges[0].ID())); err != nil {
			t.Errorf("a member's call through the relay: %v", err)
		}

		pub.changeRelay(func(c *config.Relay) { c.Offer = false })
		_, err = member.attach(pub, member.memberRecord())
		n.expectCode("an edge of a node that does not offer", err, codes.FailedPrecondition)
	})
}

// A member that is dialed as a relay answers the call itself. The caller detects that it is not the edge.
func TestRelayCannotPoseAsTheEdge(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		caller := n.admittedAttacker("10.9.0.1", n.public[0], pki.Server)
		impostor := n.admittedAttacker("10.9.0.2", n.public[0], pki.Server)
		_, err := transport.Ping(n.t.Context(), caller.through(impostor.serveGossip(gossippb.UnimplementedGossipServer{}), n.edges[0].ID()))
		expectErrorContains(t, err, n.edges[0].ID().Short()+" is not connected to this relay")
	})
}

// lyingRelay attaches the edge to a malicious relay, and returns an address of that relay. The relay reports to the edge
// that every caller at this address comes from host.
func (n *natNetwork) lyingRelay(edge *testNode, host netip.Addr) string {
	liar := n.admittedAttacker("10.9.0.9", n.public[0], pki.Server)
	hub := new(relay.Hub)
	hub.Configure(true, 0)
	listen := func() net.Listener {
		l, err := liar.host.Listen(":0")
		if err != nil {
			n.t.Fatal(err)
		}
		n.t.Cleanup(func() { _ = l.Close() })
		return l
	}

	// The edge attaches at port, where the relay behaves honestly.
	port := transport.NewPort(listen(), transport.NewGate(transport.GateConfig{}), hub)
	front := listen()
	server := transport.NewGossipServer(transport.ServerConfig{Source: liar, Registry: liar.registry})
	(&transport.GossipService{Gate: wire.NewGate(liar.genesis), Registry: liar.registry, Relaying: transport.Relaying{
		Hub: hub, Source: liar, Attached: func(*view.MemberRecord) {}, Detached: func(pki.ID) {},
	}}).AddTo(server)
	go func() { _ = server.Serve(port) }()
	n.t.Cleanup(server.Stop)
	n.t.Cleanup(hub.Close)

	// Callers connect to front, where the relay lies about their host.
	go func() {
		for conn, err := front.Accept(); err == nil; conn, err = front.Accept() {
			opening, _ := relay.ReadOpening(conn)
			go hub.Pass(relay.Caller{Conn: conn, Opening: opening, Host: host, Known: true, Proven: func() {}})
		}
	}()

	// Connect the edge to the relay.
	link := &transport.RelayLink{
		Config: transport.PoolConfig{Source: edge.parts.Self, Registry: edge.parts.Self.Member().Registry, Dial: edge.dial},
		Port:   edge.parts.Relays.Port, MemberRecord: edge.parts.Self.MemberRecord, Up: func(gossip.RelayState) {},
	}
	link.Relay.Store(liar.memberRecord(func(c *view.MemberRecord) { c.Addresses = []string{port.Addr().String()} }))
	go func() { _ = link.Run(n.t.Context()) }()
	n.advance(time.Second)
	return front.Addr().String()
}

// A relay claims that a caller comes from the loopback address. The edge neither dials a loopback address for that caller
// nor reports one as the caller's observed address.
func TestRelayCannotClaimLoopback(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		edge := n.edges[0]
		caller := n.admittedAttacker("10.9.0.1", n.public[0], pki.Server)
		loopback, err := n.net.Host("127.0.0.1").Listen(":0")
		if err != nil {
			n.t.Fatal(err)
		}
		defer loopback.Close()
		go func() {
			if _, err := loopback.Accept(); err == nil {
				t.Error("the edge dialed a loopback address")
			}
		}()
		client := gossippb.NewGossipClient(caller.through(n.lyingRelay(edge, netip.MustParseAddr("127.0.0.1")), edge.ID()))
		_, err = client.Reach(n.t.Context(), &gossippb.ReachRequest{Address: loopback.Addr().String()})
		n.expectCode("Reach", err, codes.ResourceExhausted)
		resp, err := client.Join(n.t.Context(), &gossippb.JoinRequest{Contact: wire.Envelope(caller.memberRecord().Envelope)})
		if err != nil || resp.GetObservedAddress() != "" {
			t.Errorf("the edge observed the caller at %q: %v", resp.GetObservedAddress(), err)
		}
	})
}

// stillOpen opens count silent connections from the host from to the address to, and returns how many the other end keeps
// open.
func (n *natNetwork) stillOpen(from, to string, count int) (open int) {
	var conns []net.Conn
	for range count {
		conn, err := n.net.Host(from).Dial(n.t.Context(), to)
		if err != nil {
			n.t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			open++
		}
		_ = conn.Close()
	}
	return open
}

// A relay claims that a member calls from a certain address. The edge must not trust that address as a result: it still
// limits the unauthenticated connections from there. The connections of each relay have their own limits.
func TestRelayCannotMakeAnAddressKnown(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		edge := n.edges[0]
		caller := n.admittedAttacker("10.9.0.1", n.public[0], pki.Server)
		if _, err := transport.Ping(n.t.Context(), caller.through(n.lyingRelay(edge, netip.MustParseAddr("10.66.0.1")), edge.ID())); err != nil {
			n.t.Fatal(err)
		}
		if open := n.stillOpen("10.66.0.1", edge.Info().Gossip, 10); open != transport.MaxUnprovenPerAddress {
			t.Errorf("the edge keeps %d connections from the invented address, want %d", open, transport.MaxUnprovenPerAddress)
		}
	})
}

// A relay closes the connections to an edge that is evicted, whose membership expires or whose certificate is revoked. The
// edge is not a real node, so it never closes them itself.
func TestRelayClosesConnectionsOfAnEdgeThatLostAccess(t *testing.T) {
	parallel(t)
	for name, removeAccess := range map[string]func(n *natNetwork, edge *attacker){
		"evicted": func(n *natNetwork, edge *attacker) {
			if err := n.public[0].Evict(n.t.Context(), edge.ID(), ""); err != nil {
				n.t.Fatal(err)
			}
		},
		"expired": func(n *natNetwork, _ *attacker) { n.advance(10 * time.Minute) },
		"revoked": func(n *natNetwork, edge *attacker) {
			c := edge.memberRecord(func(c *view.MemberRecord) {
				c.Epoch, c.MinEpoch, c.Incarnation = math.MaxUint32, math.MaxUint32, math.MaxUint32
			})
			_, _ = edge.gossip(n.public[0]).Push(n.t.Context(), &gossippb.PushRequest{Contacts: []*gossippb.Envelope{wire.Envelope(c.Envelope)}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
				pub := n.public[0]
				// The edge takes over the identity of a pod whose membership lasts two minutes.
				pod := n.joinManyWithToken(1, 1, pub.newStandingToken(2*time.Minute), pub)[0]
				edge := n.unauthenticatedAttacker("10.9.0.1", pub)
				edge.identity, edge.chain = n.root(pod)
				epoch := pod.parts.Self.MemberRecord().Epoch
				pod.stop()
				edge.mint(epoch, time.Hour)
				n.advance(time.Second)
				n.holdConnection(edge, pub)
				n.advance(20 * time.Second)
				if pub.adminSnapshot().Relaying.Connections != 1 {
					n.t.Fatal("the proven connection was closed")
				}
				removeAccess(n, edge)
				n.advance(100 * time.Millisecond)
				if pub.adminSnapshot().Relaying.Connections != 0 {
					t.Error("the connection is still open")
				}
			})
		})
	}
}

// holdConnection attaches an edge to the relay at, and opens a connection to the edge through it. The edge picks the
// connection up and reports its caller as authenticated. Neither end closes the connection.
func (n *natNetwork) holdConnection(edge *attacker, at *testNode) {
	stream, err := edge.attach(at, edge.memberRecord())
	if err != nil {
		n.t.Fatal(err)
	}
	caller := n.admittedAttacker("10.9.0.2", at, pki.Server)
	caller.pool = transport.NewPool(transport.PoolConfig{Source: caller, Registry: caller.registry, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := caller.host.Dial(ctx, address)
		return unclosable{conn}, err
	}})
	caller.through(at.Info().Gossip, edge.ID()).Connect()
	offer, err := stream.Recv()
	if err != nil {
		n.t.Fatal(err)
	}
	conn, err := edge.host.Dial(n.t.Context(), at.Info().Gossip)
	if err == nil {
		_, err = conn.Write(relay.Ticket(offer.GetTicket()).Pickup())
	}
	if err := errors.Join(err, stream.Send(&gossippb.RelayRequest{Proven: [][]byte{offer.GetTicket()}})); err != nil {
		n.t.Fatal(err)
	}
	caller.pool.Close()
}

// An unclosable connection only interrupts its own reads and writes when it is closed, so the other end sees no close.
type unclosable struct{ net.Conn }

func (c unclosable) Close() error { return c.SetDeadline(time.Now()) }

// The only relay has its maximum number of edges. A new edge and the relay both report that, and the edge is unready but
// not declared dead. It gets the relay once a slot is free.
func TestFullRelay(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		pub := n.public[0]
		// Two more public nodes do not offer to relay.
		n.public = append(n.public, n.joinServer(1, pub, n.configure), n.joinServer(2, pub, n.configure))
		for _, a := range n.public[1:] {
			a.changeRelay(func(c *config.Relay) { c.Offer = false })
		}

		// Fill the relay with fake edges.
		var last *relay.Session
		for i := range relay.MaxEdges {
			last = testutil.Must(pub.parts.Relays.Hub.Attach(relay.Credentials{ID: pki.ID{1, byte(i)}, Member: func() bool { return true }}))
		}
		edge := n.addEdge()
		edge.awaitRelayEvent(10*time.Second, "cannot use relay n0: it already relays for the maximum of 256 members")
		pub.awaitRelayEvent(0, "this node is full")
		n.advance(30 * time.Second)
		if kinds, ready := edge.diagnosis(); ready || !slices.Contains(kinds, health.Unreachable) {
			t.Errorf("the edge has the findings %v, want it unready and unreachable", kinds)
		}
		n.expectNoAlarm(gossip.KindDead)

		// Free one slot.
		last.Close()
		edge.awaitRelayEvent(2*time.Minute, "now reachable through relay n0")
	})
}

// serveBulk registers streams that move data in one direction only, until the caller ends them.
func serveBulk(received *atomic.Int64) func(*testNode) {
	return func(tn *testNode) {
		echo := tn.services
		tn.services = func(r grpc.ServiceRegistrar) {
			echo(r)
			r.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Bulk", Streams: []grpc.StreamDesc{
				{StreamName: "Up", ClientStreams: true, ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error { return sink(s, received) }},
				{StreamName: "Down", ClientStreams: true, ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error { return pour(s) }},
			}}, nil)
		}
	}
}

// pour sends 32 KiB messages until the stream fails.
func pour(s interface{ SendMsg(any) error }) (err error) {
	for chunk := wrapperspb.Bytes(make([]byte, 32<<10)); err == nil; {
		err = s.SendMsg(chunk)
	}
	return err
}

// sink counts the bytes of received messages until the stream fails.
func sink(s interface{ RecvMsg(any) error }, received *atomic.Int64) (err error) {
	for chunk := new(wrapperspb.BytesValue); err == nil; received.Add(int64(len(chunk.GetValue()))) {
		err = s.RecvMsg(chunk)
	}
	return err
}

// While a transfer in either direction uses up the relay's burst and then its default rate, calls on the same connection
// take at most 1.5 s.
func TestCallsBesideARelayedTransfer(t *testing.T) {
	testenv.Medium(t)
	var received atomic.Int64
	runNATNetwork(t, natNetwork{changes: []func(*testNode){serveBulk(&received)}}, 1, 2, func(n *natNetwork) {
		conn := n.edges[0].dialPeer(n.edges[1].name)
		for _, method := range []string{"Down", "Up"} {
			ctx, stop := context.WithCancel(n.t.Context())
			s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Bulk/"+method)
			if err != nil {
				n.t.Fatal(err)
			}
			if method == "Up" {
				go func() { _ = pour(s) }()
			}
			go func() { _ = sink(s, &received) }()
			var worst time.Duration
			for began := time.Now(); time.Since(began) < 20*time.Second; n.advance(100 * time.Millisecond) {
				start := time.Now()
				if err := callEcho(conn, 0); err != nil {
					n.t.Fatal(err)
				}
				worst = max(worst, time.Since(start))
			}
			stop()
			t.Logf("%s: a call took up to %s", method, worst)
			if worst > 1500*time.Millisecond {
				t.Fail()
			}
		}
		// The transfers still got the burst of 64 MiB, and 256 KiB/s for 35 of the 40 seconds.
		if want := int64(64<<20 + 35*256<<10); received.Load() < want {
			t.Errorf("%d bytes arrived, want %d", received.Load(), want)
		}
	})
}

// Three transfers with one edge use up a very low relay.rate. The relay keeps to that rate, calls to another edge stay
// quick, and no edge is suspected. The nodes involved advise raising the rate, until it is raised. A member cannot
// starve the others, because gossip goes first and edges take turns.
func TestSaturatedRelay(t *testing.T) {
	testenv.Long(t)
	const rate = 32 << 10
	var received atomic.Int64
	slow := func(tn *testNode) { tn.cfg.Relay.Rate = rate }
	runNATNetwork(t, natNetwork{silent: true, changes: []func(*testNode){slow, serveBulk(&received)}}, 1, 4, func(n *natNetwork) {
		pub, busy := n.public[0], n.edges[0]
		laptop := n.joinClient(50, pub, n.configure)
		n.others = append(n.others, laptop)
		n.advance(3 * time.Second)
		ctx, stop := context.WithCancel(n.t.Context())
		var transfers sync.WaitGroup
		for i, from := range []*testNode{laptop, n.edges[1], n.edges[2]} {
			method := []string{"Up", "Down", "Down"}[i]
			s, err := from.dialPeer(busy.name).NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Bulk/"+method)
			if err != nil {
				n.t.Fatal(err)
			}
			if method == "Up" {
				go func() { _ = pour(s) }()
			}
			transfers.Go(func() {
				if err := sink(s, &received); status.Code(err) != codes.Canceled {
					t.Errorf("the transfer %s of %s ended: %v", method, from.name, err)
				}
			})
		}
		n.advance(30 * time.Second)

		// Measure for five minutes, which are the 300 seconds below.
		before := pub.adminSnapshot().Relaying.Bytes
		for began := time.Now(); time.Since(began) < 5*time.Minute; n.advance(5 * time.Second) {
			if start := time.Now(); callEcho(n.edges[1].dialPeer(n.edges[3].name), 0) != nil || time.Since(start) > 3*time.Second {
				t.Errorf("a call to another edge failed or took %s", time.Since(start))
			}
		}
		if got := float64(pub.adminSnapshot().Relaying.Bytes-before) / 300 / rate; got < 0.95 || got > 1.05 || received.Load() < 500*rate*3/4 {
			t.Errorf("the relay carried %.2f times its rate, and %d bytes arrived; want 0.95 to 1.05, mostly payload",
				got, received.Load())
		}
		n.expectNoAlarm(gossip.KindLate, gossip.KindDead)
		n.expectThrottled(pub, busy, laptop)
		pub.changeRelay(func(c *config.Relay) { c.Rate = 1 << 20 })
		stop()
		transfers.Wait()
		for _, a := range []*testNode{pub, busy, laptop} {
			a.awaitFindings(2 * time.Minute)
		}
	})
}

// expectThrottled checks that the relay and the other nodes advise raising relay.rate on the relay.
func (n *natNetwork) expectThrottled(relay *testNode, others ...*testNode) {
	n.t.Helper()
	relay.awaitRelayEvent(0, "raise relay.rate on this node")
	for _, a := range others {
		a.awaitRelayEvent(0, "raise relay.rate on "+relay.name)
		if !slices.ContainsFunc(a.findings(), func(s string) bool { return strings.Contains(s, "raise relay.rate on "+relay.name) }) {
			n.t.Errorf("%s has the findings %q, want advice to raise relay.rate", a.name, a.findings())
		}
	}
}

// findings returns the text of the node's current health findings.
func (tn *testNode) findings() (all []string) {
	for _, f := range admin.Findings(tn.adminSnapshot()) {
		all = append(all, f.String())
	}
	return all
}

// 200 members call one edge through its relay at the same moment. All calls succeed within the gossip timeout, their
// connections stay open, and no edge is suspected.
func TestManyCallersAtOnce(t *testing.T) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
		pub, edge := n.public[0], n.edges[0]
		var callers []*attacker
		for i := range 200 {
			caller := n.admittedAttacker(fmt.Sprint("10.9.0.", i+1), pub, pki.Server)
			if _, err := transport.Ping(n.t.Context(), caller.to(pub)); err != nil {
				n.t.Fatal(err)
			}
			callers = append(callers, caller)
		}
		var calls sync.WaitGroup
		for _, caller := range callers {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(n.t.Context(), gossip.CallTimeout)
				defer cancel()
				_, err := gossippb.NewGossipClient(caller.through(pub.Info().Gossip, edge.ID())).Ping(ctx, &gossippb.PingRequest{}, grpc.WaitForReady(true))
				if err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		n.advance(20 * time.Second)
		if open := pub.adminSnapshot().Relaying.Connections; open < len(callers) {
			t.Errorf("the relay has %d connections, want at least %d", open, len(callers))
		}
		n.expectNoAlarm(gossip.KindLate, gossip.KindDead)
	})
}

// The server name is visible on the wire, so anyone can ask a relay for an edge. Unauthenticated connections are rate
// limited, and a member still gets through. The relay passes on 5 connections per second from an unknown address, and
// known addresses have a separate allowance.
func TestRelayLimitsUnauthenticatedCallers(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		pub, edge := n.public[0], n.edges[0]
		outsider := n.unauthenticatedAttacker("10.9.0.1", pub)
		member := n.admittedAttacker("10.9.0.2", pub, pki.Client)
		tlsConfig := &tls.Config{ServerName: relay.ServerName(edge.ID(), false), InsecureSkipVerify: true}
		passed, began := 0, time.Now()
		for range 100 {
			conn, err := outsider.host.Dial(n.t.Context(), pub.Info().Gossip)
			if err != nil {
				n.t.Fatal(err)
			}
			if tls.Client(conn, tlsConfig).Handshake() == nil {
				passed++
			}
			_ = conn.Close()
		}
		if allowed := transport.RegistrationBurst + transport.RegistrationRate*time.Since(began).Seconds(); passed == 0 || float64(passed) > allowed {
			t.Errorf("%d connections reached the edge, but only %.0f may", passed, allowed)
		}
		if _, err := transport.Ping(n.t.Context(), member.through(pub.Info().Gossip, edge.ID())); err != nil {
			t.Errorf("a member at an unknown address: %v", err)
		}
	})
}
