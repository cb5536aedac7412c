package transport

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// hang is a Join handler that blocks until the call is canceled.
func hang(ctx context.Context) (*gossippb.JoinResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// Closing a node's connections fails its calls in progress, in either direction, and leaves other nodes' calls running.
func TestCloseEndsTheCallsOfANode(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		target, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		nw.root.serveGossip(stubGossipServer{join: hang})
		callErrs := make(map[*testNode]error)
		for _, n := range []*testNode{target, other} {
			go func() { callErrs[n] = callJoin(n.gossipClient(nw.root)) }()
			settle() // one after the other: the map has no lock
		}
		if counts := nw.root.registry.Counts(); counts != (Counts{Inbound: 2, Peers: 2}) {
			t.Errorf("got %+v, want 2 inbound connections from 2 peers", counts)
		}
		if n := nw.root.registry.Close(target.ID()); n != 1 {
			t.Errorf("Close closed %d connections, want 1", n)
		}
		settle()
		if status.Code(callErrs[target]) != codes.Unavailable || callErrs[other] != nil {
			t.Errorf("the closed peer's call ended with %v and the other's with %v, want Unavailable and nil",
				callErrs[target], callErrs[other])
		}
		if counts := nw.root.registry.Counts(); counts != (Counts{Inbound: 1, Peers: 1}) {
			t.Errorf("after Close: got %+v, want 1 inbound connection from 1 peer", counts)
		}
		// Close also ends outbound connections.
		if n := other.registry.Close(nw.root.ID()); n != 1 {
			t.Errorf("Close closed %d outbound connections, want 1", n)
		}
		settle()
		if status.Code(callErrs[other]) != codes.Unavailable {
			t.Errorf("call on the closed outbound connection: got %v, want Unavailable", callErrs[other])
		}
		if a, b := nw.root.registry.Counts(), other.registry.Counts(); a != (Counts{}) || b != (Counts{}) {
			t.Errorf("got counts %+v and %+v, want no connections", a, b)
		}
	})
}

// CloseBelow closes a connection only if its certificate's epoch is strictly below the given one.
func TestCloseBelowEndsOldEpochsOnly(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		n.issueCertificate(7, time.Hour)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		if numClosed := nw.root.registry.CloseBelow(n.ID(), 7); numClosed != 0 {
			t.Errorf("CloseBelow(7) closed %d connections of epoch 7, want 0", numClosed)
		}
		if numClosed := nw.root.registry.CloseBelow(n.ID(), 8); numClosed != 1 {
			t.Errorf("CloseBelow(8) closed %d connections of epoch 7, want 1", numClosed)
		}
	})
}

// CloseAll also closes the connections of registrations, which belong to no peer.
func TestCloseAllEndsRegistrationsToo(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		nonMember := nw.newNonMember("10.0.0.2")
		stream := nonMember.register(nw.root)
		settle()
		if counts := nw.root.registry.Counts(); counts != (Counts{Inbound: 1}) {
			t.Errorf("got %+v, want 1 inbound connection and no peers", counts)
		}
		if n := nw.root.registry.CloseAll(); n != 1 {
			t.Errorf("CloseAll closed %d connections, want 1", n)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("Recv after CloseAll: got %v, want Unavailable", err)
		}
	})
}

// The registry remembers members' certificates after their connections close, but not those of non-members.
func TestMemberCertificatesAreRemembered(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n, nonMember := nw.newMember("10.0.0.2", pki.Server), nw.newNonMember("10.0.0.3")
		nw.root.serveGossip(stubGossipServer{})
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		_ = callMethod(nonMember.dialUnverified(nw.root), "/g2g.gossip.v1.Gossip/Join")
		n.pool.Drop(nw.root.ID())
		settle()
		if got, ok := nw.root.registry.Certificate(n.ID()); !ok || got.Hash != n.Certificate().Claims.Hash {
			t.Errorf("the caller's certificate: got found = %t and fingerprint %s, want the one that it presented",
				ok, got.Fingerprint())
		}
		if got, ok := n.registry.Certificate(nw.root.ID()); !ok || got.Hash != nw.root.Certificate().Claims.Hash {
			t.Errorf("the server's certificate: got found = %t and fingerprint %s, want the one that it presented",
				ok, got.Fingerprint())
		}
		if _, ok := nw.root.registry.Certificate(nonMember.ID()); ok {
			t.Error("a non-member's certificate is remembered")
		}
	})
}

// A registry that holds MaxCertificates certificates forgets the one that it has seen least recently.
func TestRememberedCertificatesAreBounded(t *testing.T) {
	r := NewRegistry()
	claims := func(i int) pki.CertificateClaims { return pki.CertificateClaims{ID: pki.ID{1, byte(i >> 8), byte(i)}} }
	for i := range MaxCertificates {
		r.remember(claims(i))
	}
	r.remember(claims(0)) // seen again, which makes certificate 1 the oldest
	r.remember(claims(MaxCertificates))
	for i, want := range map[int]bool{0: true, 1: false, 2: true, MaxCertificates: true} {
		if _, ok := r.Certificate(claims(i).ID); ok != want {
			t.Errorf("certificate %d: remembered = %t, want %t", i, ok, want)
		}
	}
	if r.certs.Len() != MaxCertificates {
		t.Errorf("got %d certificates, want %d", r.certs.Len(), MaxCertificates)
	}
}

// A peer that opens more than MaxInboundPerPeer connections loses its oldest one. Other peers are not affected.
func TestPeerAtLimitLosesOldestConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		nw.root.serveGossip(stubGossipServer{join: hang})
		oldestCall := make(chan error, 1)
		go func() { oldestCall <- callJoin(n.gossipClient(nw.root)) }()
		go func() { _ = callJoin(other.gossipClient(nw.root)) }()
		settle()
		// Bring n exactly to its limit. Each connection carries a call that hangs.
		for range MaxInboundPerPeer - 1 {
			go func() { _ = callMethod(n.dialUnverified(nw.root), "/g2g.gossip.v1.Gossip/Join") }()
			settle()
		}
		select {
		case err := <-oldestCall:
			t.Fatalf("the oldest connection's call ended within the limit: %v", err)
		default:
		}
		// One more connection exceeds the limit.
		go func() { _ = callMethod(n.dialUnverified(nw.root), "/g2g.gossip.v1.Gossip/Join") }()
		settle()
		select {
		case err := <-oldestCall:
			if status.Code(err) != codes.Unavailable {
				t.Errorf("the oldest connection's call: got %v, want Unavailable", err)
			}
		default:
			t.Error("the oldest connection is still open beyond the limit")
		}
		if counts := nw.root.registry.Counts(); counts.Inbound != MaxInboundPerPeer+1 || counts.Peers != 2 {
			t.Errorf("got %+v, want MaxInboundPerPeer+1 inbound connections from 2 peers", counts)
		}
	})
}

// A connection that breaks between TLS and HTTP/2 leaves nothing behind, whichever end breaks it.
func TestFailedHTTP2SetupLeaksNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		// After the TLS handshake, the client hangs up at once, after an HTTP/1.1 request, after only the HTTP/2
		// preface, or after a minute of silence.
		for _, send := range []string{"", "GET / HTTP/1.1\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "silence"} {
			raw, err := n.host.Dial(t.Context(), nw.root.address)
			if err != nil {
				t.Fatal(err)
			}
			conn := tls.Client(raw, insecureTLSConfig(n.Certificate().TLS))
			if err := conn.Handshake(); err != nil {
				t.Fatal(err)
			}
			if send == "silence" {
				advance(time.Minute)
			}
			_, _ = io.WriteString(conn, send)
			_ = raw.Close()
		}
		settle()
		if counts := nw.root.registry.Counts(); counts != (Counts{}) {
			t.Errorf("server registry: got %+v, want no connections", counts)
		}
		if counts := nw.root.gate.Counts(); counts.Unknown+counts.Known+counts.Proven != 0 {
			t.Errorf("gate: got %+v, want no connections", counts)
		}
		// Now the server hangs up after the TLS handshake.
		l, err := n.host.Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		n.address = l.Addr().String()
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				_ = plainServer(insecureTLSConfig(n.Certificate().TLS))(&tlsEnd{c})
				_ = c.Close()
			}
		}()
		if err := callJoin(nw.root.gossipClient(n)); status.Code(err) != codes.Unavailable {
			t.Errorf("server that hangs up: got %v, want Unavailable", err)
		}
		nw.root.pool.Drop(n.ID())
		settle()
		if counts := nw.root.registry.Counts(); counts != (Counts{}) {
			t.Errorf("client registry: got %+v, want no connections", counts)
		}
	})
}

// Two connections that present the same certificate are tracked separately.
func TestEqualCertificatesAreTwoConnections(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		first, second := n.dialUnverified(nw.root), n.dialUnverified(nw.root)
		const method = "/g2g.gossip.v1.Gossip/Join"
		expectStatus(t, callMethod(first, method), codes.OK, "")
		expectStatus(t, callMethod(second, method), codes.OK, "")
		_ = first.Close()
		settle()
		expectStatus(t, callMethod(second, method), codes.OK, "")
		if counts := nw.root.registry.Counts(); counts.Inbound != 1 {
			t.Errorf("after closing one of two: got %+v, want 1 inbound connection", counts)
		}
		// Two outbound connections to the same server get different registry keys too.
		keys := make(map[any]bool)
		for range 2 {
			client, server := nw.connPair()
			go func() { _ = plainServer(insecureTLSConfig(nw.root.Certificate().TLS))(&tlsEnd{server}) }()
			_, info, err := n.credentialsTo(nw.root.ID()).ClientHandshake(t.Context(), "", client)
			if err != nil {
				t.Fatal(err)
			}
			key, err := keyOf(info)
			if err != nil {
				t.Fatal(err)
			}
			keys[key] = true
		}
		if len(keys) != 2 {
			t.Error("two connections have the same registry key")
		}
	})
}

// A call that is still in progress when the node closes its connection fails authorization.
func TestClosedConnectionsCarryNoCalls(t *testing.T) {
	if _, err := NewRegistry().find(t.Context()); err == nil || !strings.Contains(err.Error(), "no connection in the context") {
		t.Errorf("find without a peer: got %v, want an error that says so", err)
	}
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		var authorizeErr error
		a := newAuthorizer(ServerConfig{Source: nw.root, Registry: nw.root.registry})
		// The handler closes its own connection, and then authorizes its call a second time.
		nw.root.serveGossip(stubGossipServer{join: func(ctx context.Context) (*gossippb.JoinResponse, error) {
			nw.root.registry.CloseAll()
			_, authorizeErr = a.authorize(ctx, gossippb.Gossip_Join_FullMethodName)
			return &gossippb.JoinResponse{}, nil
		}})
		_ = callJoin(n.gossipClient(nw.root))
		settle()
		expectStatus(t, authorizeErr, codes.Unavailable, "the connection was closed")
	})
}

// A close callback runs once however often the connection is closed, and at once if the connection is already closed.
func TestCloseHookRunsOnce(t *testing.T) {
	a, b := net.Pipe()
	defer b.Close()
	h := hook(a)
	if hook(h) != h {
		t.Error("a hooked connection is hooked again")
	}
	calls := 0
	h.whenClosed(func() { calls++ })
	_, _ = h.Close(), h.Close()
	if calls != 1 {
		t.Errorf("the hook ran %d times, want 1", calls)
	}
	h.whenClosed(func() { calls += 10 })
	if calls != 11 {
		t.Error("a hook added to a closed connection did not run at once")
	}
}
