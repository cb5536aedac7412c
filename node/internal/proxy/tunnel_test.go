package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A tunnel is a forward and a route on real sockets, joined by a plaintext connection.
type tunnel struct {
	*testing.T
	backend net.Listener
	server  *grpc.Server // of the route
	calls   *inflight.Tracker
	address string // of the forward
}

// tcpRoute starts a provider with the given ID, whose TCP route "db" follows rule. It treats every caller as the
// member with the ID {9}.
func tcpRoute(t *testing.T, id pki.ID, rule config.Rule) (fakePeer, *grpc.Server, *inflight.Tracker) {
	calls := inflight.NewTracker(inflight.Config{})
	routes := NewRoutes(RoutesConfig{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Calls: calls, Log: slog.New(slog.DiscardHandler), Changed: func(RouteStatus) {},
	})
	rule.Service, rule.Protocol = "db", config.ProtocolTCP
	if !rule.Allow.IsSet() {
		rule.Allow = config.Allow("*")
	}
	routes.Apply([]config.Rule{rule}, 0)
	t.Cleanup(routes.Close)
	l, conn := listen(t), calls.Open(inflight.Member, func() {})
	server := grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return routes.Handle(in, conn, pki.Member{ID: pki.ID{9}})
	}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return dialPeer(t, id, l.Addr().String()), server, calls
}

// newTunnel starts a backend, a route with the settings in rule, and a forward. The forward tries the peers in
// triedFirst before that route.
func newTunnel(t *testing.T, rule config.Rule, triedFirst ...fakePeer) *tunnel {
	u := &tunnel{T: t, backend: listen(t)}
	rule.Address = u.backend.Addr().String()
	var peer fakePeer
	peer, u.server, u.calls = tcpRoute(t, second, rule)
	u.address = serveForward(t, config.Rule{Service: "db", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP, Allow: config.Allow("*")},
		&roundRobin{peers: append(triedFirst, peer), flags: view.OfferTCP})
	return u
}

// open returns both ends of a new connection.
func (u *tunnel) open() (client, server *net.TCPConn) {
	u.Helper()
	deadline := time.Now().Add(time.Minute)
	c, err := net.Dial("tcp", u.address)
	if err != nil {
		u.Fatal(err)
	}
	_ = u.backend.(*net.TCPListener).SetDeadline(deadline)
	s, err := u.backend.Accept()
	if err != nil {
		u.Fatal(err)
	}
	for _, conn := range []net.Conn{c, s} {
		_ = conn.SetDeadline(deadline)
		u.Cleanup(func() { _ = conn.Close() })
	}
	return c.(*net.TCPConn), s.(*net.TCPConn)
}

// awaitIdle waits until the route has no tunnel left.
func (u *tunnel) awaitIdle() {
	u.Helper()
	ticker, timeout := time.NewTicker(5*time.Millisecond), time.After(time.Minute)
	defer ticker.Stop()
	for u.calls.Running(inflight.Server) > 0 {
		select {
		case <-ticker.C:
		case <-timeout:
			u.Fatal("the tunnel has not ended")
		}
	}
}

// randomBytes returns up to 2 MiB of random data. The upper bound is a random power of two, so small sizes are common.
func randomBytes(random *rand.Rand) []byte {
	b := make([]byte, random.IntN(1<<random.IntN(22)))
	_, _ = rand.NewChaCha8([32]byte{byte(len(b))}).Read(b)
	return b
}

// Each direction arrives whole and ends on its own, whichever side closes first.
func TestTunnelCarriesBothDirections(t *testing.T) {
	u, random := newTunnel(t, config.Rule{}), rand.New(rand.NewPCG(1, 1))
	for i := range 40 {
		a, b := u.open()
		if i%2 == 0 {
			a, b = b, a
		}
		// pass sends data and a half-close in one direction, and checks that exactly that arrives.
		pass := func(from, to *net.TCPConn, data []byte) {
			go func() {
				_, _ = from.Write(data)
				_ = from.CloseWrite()
			}()
			if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, data) {
				t.Errorf("round %d: got %d of %d bytes: %v", i, len(got), len(data), err)
			}
		}
		var both sync.WaitGroup
		there, back := randomBytes(random), randomBytes(random)
		both.Go(func() { pass(a, b, there) })
		if i%4 < 2 { // in half of the rounds, one direction ends before the other starts
			both.Wait()
		}
		pass(b, a, back)
		both.Wait()
	}
	u.awaitIdle()
}

// When one side resets its connection, or the link between the nodes breaks, no reader sees a clean
// end. The other direction is busy, so that a write can be the first to learn of the reset.
func TestBrokenTunnelIsNeverACleanEnd(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 2))
	for i := range 60 {
		u := newTunnel(t, config.Rule{})
		reader, writer := u.open()
		if i%2 == 0 {
			reader, writer = writer, reader
		}
		// Pass one byte, so that the tunnel is open before it breaks.
		if _, err := writer.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := reader.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if i%3 == 0 { // break the link between the nodes
			u.server.Stop()
		} else { // reset one end while data is on its way there
			_, _ = reader.Write(make([]byte, 1+random.IntN(64<<10)))
			_ = writer.SetLinger(0)
			_ = writer.Close()
		}
		if _, err := io.ReadAll(reader); !errors.As(err, new(*net.OpError)) || err.(*net.OpError).Timeout() { //nolint:errorlint // not wrapped
			t.Fatalf("round %d: the read ended with %v, want a reset", i, err)
		}
	}
}

// The kernel reports a reset once. If a write gets it, the next read returns EOF. The socket must still report an
// error instead of passing on a half-close.
func TestResetThatAWriteConsumed(t *testing.T) {
	l := listen(t)
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s := newSocket(conn)
	defer s.close()
	other, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	newSocket(other).close() // resets the connection
	for err == nil {
		err = s.write(net.Buffers{make([]byte, 1)})
	}
	s.call = scarceCall(t)
	if err := s.send(nil); !isSocketError(err) { // it must not send anything, so it needs no stream
		t.Errorf("got %v, want a socket error", err)
	}
}

// A client that writes and leaves must not keep the tunnel open, however much the backend sends.
func TestTunnelEndsWhenItsClientIsGone(t *testing.T) {
	u := newTunnel(t, config.Rule{})
	client, server := u.open()
	_, _ = client.Write([]byte("goodbye"))
	_ = client.Close()
	if got, err := io.ReadAll(server); string(got) != "goodbye" || err != nil {
		t.Errorf("got %q, %v; want \"goodbye\"", got, err)
	}
	// The backend writes until the tunnel closes its connection.
	for err := error(nil); err == nil; {
		_, err = server.Write(make([]byte, 1000))
	}
	u.awaitIdle()
}

// A client that writes without reading must learn of a break, although both directions are full.
func TestBreakUnblocksAWriter(t *testing.T) {
	testenv.Medium(t)
	for _, breakLink := range []bool{true, false} {
		u := newTunnel(t, config.Rule{})
		client, server := u.open()
		// The backend echoes, and the client does not read.
		go func() { _, _ = io.Copy(server, struct{ io.Reader }{server}) }()
		writeUntilError := func(timeout time.Duration) (err error) {
			block := make([]byte, 64<<10)
			for i := 0; i < 1000 && err == nil; i++ {
				_ = client.SetWriteDeadline(time.Now().Add(timeout))
				_, err = client.Write(block)
			}
			return err
		}
		_ = writeUntilError(300 * time.Millisecond) // fills both directions
		if breakLink {
			u.server.Stop()
		} else {
			_ = server.SetLinger(0) // makes Close reset the connection
			_ = server.Close()
		}
		err := writeUntilError(time.Minute)
		if err == nil {
			_, err = io.Copy(io.Discard, client)
		}
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the client got %v, want a reset (link broken: %t)", err, breakLink)
		}
	}
}

// A tunnel skips providers that are down or deny the call, without losing the client's first bytes.
func TestTunnelFailsOverBeforeItReads(t *testing.T) {
	down, _, _ := tcpRoute(t, first, config.Rule{Address: "127.0.0.1:0"})
	denies, _, _ := tcpRoute(t, pki.ID{3}, config.Rule{Address: listen(t).Addr().String(), Allow: config.Allow()})
	client, server := newTunnel(t, config.Rule{}, down, denies).open()
	_, _ = client.Write([]byte("hello"))
	_ = client.CloseWrite()
	if got, err := io.ReadAll(server); string(got) != "hello" || err != nil {
		t.Errorf("got %q, %v; want \"hello\"", got, err)
	}
}

// With ProxyProtocol, the backend first gets a PROXY protocol v2 header with the caller's node ID and mode.
func TestProxyHeader(t *testing.T) {
	client, server := newTunnel(t, config.Rule{ProxyProtocol: true}).open()
	_, _ = client.Write([]byte("data"))
	_ = client.CloseWrite()
	got, err := io.ReadAll(server)
	if err != nil || len(got) < 28 {
		t.Fatalf("got %q, %v; want a header of at least 28 bytes", got, err)
	}
	id, mode := pki.ID{9}.String(), pki.Member{}.Mode().String()
	// The header has the signature, the command, the address family and a length. Then come two IPv4 addresses, two
	// ports that the test cannot predict, and a type, length and value each for the ID and the mode.
	want := "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00" + string(rune(12+3+len(id)+3+len(mode))) + "\x7f\x00\x00\x01\x7f\x00\x00\x01" + string(got[24:28]) +
		"\xe0\x00" + string(rune(len(id))) + id + "\xe1\x00" + string(rune(len(mode))) + mode + "data"
	if string(got) != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
