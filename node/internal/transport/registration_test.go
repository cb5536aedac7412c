package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// registrar is a stub Registration server. It answers each message with the TLS exporter value, marks the connection as
// authenticated on a claim, and panics on a ready message.
type registrar struct {
	gossippb.UnimplementedRegistrationServer
	mu     sync.Mutex
	proven []error
}

func (r *registrar) Register(s grpc.BidiStreamingServer[gossippb.RegisterRequest, gossippb.RegisterResponse]) error {
	for {
		request, err := s.Recv()
		if err != nil {
			return err
		}
		exporter, err := Exporter(s.Context())
		if err != nil {
			return err
		}
		if _, ok := request.GetStep().(*gossippb.RegisterRequest_Ready); ok {
			panic("ready")
		}
		if request.GetClaim() != nil {
			r.mu.Lock()
			r.proven = append(r.proven, Proven(s.Context()))
			r.mu.Unlock()
		}
		answer := &gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Welcome{Welcome: &gossippb.RegisterWelcome{Nonce: exporter[:]}}}
		if err := s.Send(answer); err != nil {
			return err
		}
	}
}

type registrationStream = grpc.BidiStreamingClient[gossippb.RegisterRequest, gossippb.RegisterResponse]

// dial opens a registration connection to acceptor.
func (n *testNode) dial(acceptor *testNode) *grpc.ClientConn {
	n.nw.t.Helper()
	conn, claims, err := DialRegistration(n.nw.t.Context(), n.host.Dial, acceptor.address, n.nw.genesis.Network().Pin())
	if err != nil {
		n.nw.t.Fatal(err)
	}
	if claims.ID != acceptor.ID() {
		n.nw.t.Errorf("connected to %s, want %s", claims.ID, acceptor.ID())
	}
	n.nw.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// register begins a registration.
func (n *testNode) register(acceptor *testNode) registrationStream {
	n.nw.t.Helper()
	return n.begin(n.dial(acceptor))
}

// begin opens a Register stream on conn.
func (n *testNode) begin(conn *grpc.ClientConn) registrationStream {
	n.nw.t.Helper()
	stream, err := gossippb.NewRegistrationClient(conn).Register(context.Background())
	if err != nil {
		n.nw.t.Fatal(err)
	}
	return stream
}

var (
	aHello = &gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Hello{Hello: &gossippb.RegisterHello{}}}
	aClaim = &gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Claim{Claim: &gossippb.RegisterClaim{}}}
)

// ask sends a message and returns the server's TLS exporter value.
func ask(s registrationStream, request *gossippb.RegisterRequest) (string, error) {
	if err := s.Send(request); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	answer, err := s.Recv()
	return string(answer.GetWelcome().GetNonce()), err
}

// Both ends of a registration derive the same exporter value, and each connection has a different one.
func TestBothEndsHaveSameExporterValue(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		n := nw.newNonMember("10.0.0.2")
		seen := make(map[string]bool)
		for range 2 {
			stream := n.register(nw.root)
			ours, err := Exporter(stream.Context())
			if err != nil {
				t.Fatal("before the first message:", err)
			}
			theirs, err := ask(stream, aHello)
			if err != nil || theirs != string(ours[:]) {
				t.Errorf("got exporter values %x and %x, error %v; want them equal", ours, theirs, err)
			}
			seen[theirs] = true
		}
		if len(seen) != 2 {
			t.Error("two connections have the same exporter value")
		}
		if _, err := Exporter(t.Context()); err == nil || err.Error() != "export keying material: no connection in the context" {
			t.Errorf("Exporter without a connection: got %v, want an error that says so", err)
		}
		if _, err := export(nil); err == nil || err.Error() != "export keying material: expected a TLS connection, got <nil>" {
			t.Errorf("export without TLS: got %v, want an error that says so", err)
		}
	})
}

// DialRegistration distinguishes a node of another network from an address that is unreachable or hangs up.
func TestDialRegistrationFails(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		foreign := nw.foreignNetwork().root.serveRegistration(new(registrar))
		n := nw.newNonMember("10.0.0.2")
		dial := func(address string) error {
			conn, _, err := DialRegistration(t.Context(), n.host.Dial, address, nw.genesis.Network().Pin())
			if err == nil {
				_ = conn.Close()
			}
			return err
		}
		err := dial(foreign.address)
		if want := "register: node " + foreign.ID().String() + " is a member of another network"; !errors.Is(err, ErrOtherNetwork) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
		want := `register: unreachable: dial tcp: "10.0.0.3:1": connection refused`
		if err := dial("10.0.0.3:1"); !errors.Is(err, ErrUnreachable) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
		// Servers that hang up before, and after, the handshake.
		for _, afterHandshake := range []bool{false, true} {
			l, err := nw.net.Host("10.0.0.3").Listen(":0")
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				c, err := l.Accept()
				if err != nil {
					return
				}
				if afterHandshake {
					_ = plainServer(insecureTLSConfig(nw.root.Certificate().TLS))(&tlsEnd{c})
				}
				_ = c.Close()
			}()
			if err := dial(l.Addr().String()); !errors.Is(err, ErrUnreachable) {
				t.Errorf("server that hangs up (after the handshake: %t): got %v, want ErrUnreachable", afterHandshake, err)
			}
			_ = l.Close()
		}
	})
}

// The verified certificate and exporter value belong to one connection, so a registration must not move to another.
func TestRegistrationNeverReconnects(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		n := nw.newNonMember("10.0.0.2")
		conn := n.dial(nw.root)
		nw.root.registry.CloseAll()
		settle()
		stream, err := gossippb.NewRegistrationClient(conn).Register(t.Context())
		if err == nil {
			_, err = ask(stream, aHello)
		}
		expectStatus(t, err, codes.Unavailable, `connection error: desc = "transport: Error while dialing: the registration connection is closed"`)
	})
}

// A registration's connection outlives UnprovenLife only if the handler has called Proven.
func TestProvenConnectionsLeaveTheGate(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		r := new(registrar)
		nw.root.serveRegistration(r)
		proven, unproven := nw.newNonMember("10.0.0.2").register(nw.root), nw.newNonMember("10.0.0.3").register(nw.root)
		// The stub server calls Proven for a claim, but not for a hello.
		for s, request := range map[registrationStream]*gossippb.RegisterRequest{proven: aClaim, unproven: aHello} {
			if _, err := ask(s, request); err != nil {
				t.Fatal(err)
			}
		}
		if counts := nw.root.gate.Counts(); counts != (GateCounts{Unknown: 1, Proven: 1}) {
			t.Errorf("got %+v, want 1 unknown and 1 proven connection", counts)
		}
		advance(UnprovenLife)
		if _, err := ask(proven, aClaim); err != nil {
			t.Errorf("the authenticated connection failed after the timeout: %v", err)
		}
		if _, err := ask(unproven, aHello); status.Code(err) != codes.Unavailable {
			t.Errorf("unauthenticated connection after the timeout: got %v, want Unavailable", err)
		}
		if len(r.proven) != 2 || r.proven[0] != nil || r.proven[1] != nil {
			t.Errorf("Proven returned %v, want nil twice", r.proven)
		}
		if err := Proven(t.Context()); err == nil || err.Error() != "prove connection: no connection in the context" {
			t.Errorf("Proven without a connection: got %v, want an error that says so", err)
		}
	})
}

// A man in the middle has a separate TLS session with each side, so the two ends get different exporter values.
func TestManInTheMiddleChangesExporterValue(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		middle := nw.newMember("10.0.0.3", pki.Server)
		l, err := middle.host.Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		middle.address = l.Addr().String()
		// The man in the middle terminates the client's TLS session, and forwards the data over its own session to the
		// root.
		go func() {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := middle.host.Dial(context.Background(), nw.root.address)
			if err != nil {
				return
			}
			splice(tls.Server(in, insecureTLSConfig(middle.Certificate().TLS)), tls.Client(out, insecureTLSConfig()))
		}()
		stream := nw.newNonMember("10.0.0.2").register(middle)
		ours, err := Exporter(stream.Context())
		if err != nil {
			t.Fatal(err)
		}
		theirs, err := ask(stream, aHello)
		if err != nil || theirs == "" || theirs == string(ours[:]) {
			t.Errorf("got exporter values %x and %x, error %v; want them to differ", ours, theirs, err)
		}
		nw.root.registry.CloseAll()
		settle() // lets splice notice the close and return
	})
}

// splice copies data in both directions between two connections.
func splice(a, b net.Conn) {
	go func() {
		_, _ = io.Copy(a, b)
		_ = a.Close()
	}()
	_, _ = io.Copy(b, a)
	_ = b.Close()
}

// The registration port refuses every gossip method, even if the service is registered on its server by mistake.
func TestRegistrationPortHasNothingElse(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		server := NewRegistrationServer(ServerConfig{Source: nw.root, Registry: nw.root.registry})
		gossippb.RegisterGossipServer(server, stubGossipServer{})
		nw.root.serve(server)
		for _, r := range Table() {
			if r.Anonymous {
				continue
			}
			conn := nw.newMember("10.0.0.2", pki.Server).dial(nw.root)
			expectStatus(t, callMethod(conn, r.Method), codes.PermissionDenied, "refused "+r.Method+": not allowed on this port")
		}
	})
}

// A registration at a gossip port fails with advice on the right port. The error is not ErrCrowded, which would invite
// a retry.
func TestRegistrationAtGossipPortSuggestsRegistrationPort(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		address := nw.root.serveGossip(stubGossipServer{}).address
		network := nw.root.Trust().Genesis.Network().Pin()
		_, _, err := DialRegistration(t.Context(), nw.net.Host("10.0.0.2").Dial, address, network)
		want := "register: unreachable: this is a gossip port; use the registration port (default 7402)"
		if errors.Is(err, ErrCrowded) || !errors.Is(err, ErrUnreachable) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

// The error codes of Windows sockets are classified like their Unix counterparts.
func TestWinsockErrors(t *testing.T) {
	// These are WSAECONNABORTED, WSAECONNRESET and WSAECONNREFUSED.
	const aborted, reset, refused = syscall.Errno(10053), syscall.Errno(10054), syscall.Errno(10061)
	if !errors.Is(handshakeFailure(reset), ErrCrowded) || !errors.Is(handshakeFailure(aborted), ErrCrowded) {
		t.Error("a connection that the server closed does not count as a full gate")
	}
	if !isRefused(refused) || isRefused(reset) {
		t.Error("isRefused does not distinguish a refused connection from a reset")
	}
}
