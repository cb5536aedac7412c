package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// collectAll returns the services of a program that adds none later.
func collectAll(p Program) (Services, error) {
	c, err := CollectServices(p)
	if c == nil {
		return Services{}, err
	}
	return c.Services, cmp.Or(err, c.End())
}

// CollectServices rejects empty, reserved and duplicate names and implementations of the wrong type.
func TestServicesAreChecked(t *testing.T) {
	// Each case registers a service after test.First. An empty want means that the service is accepted.
	for _, c := range []struct{ name, want string }{
		{"", `service "": the service name is empty`},
		{"g2g", `service "g2g": the packages g2g and g2g.* are reserved`},
		{"g2g.gossip.v1.Gossip", `service "g2g.gossip.v1.Gossip": the packages g2g and g2g.* are reserved`},
		{"g2g.other.Echo", `service "g2g.other.Echo": the packages g2g and g2g.* are reserved`},
		{"test.First", `service "test.First": registered twice`},
		{"g2gether.Echo", ""},
	} {
		services, err := collectAll(Program{Register: func(r grpc.ServiceRegistrar) {
			r.RegisterService(echoDesc("test.First"), &echo{})
			r.RegisterService(echoDesc(c.name), &echo{})
		}})
		switch {
		case err != nil && err.Error() != c.want:
			t.Errorf("%q: got %s, want %s", c.name, err, c.want)
		case err == nil && (c.want != "" || services.None()):
			t.Errorf("%q: got no error, want error %q or a registered service", c.name, c.want)
		}
	}
	// All errors are reported together. time.Time stands for an implementation of the wrong type.
	_, err := collectAll(Program{Register: func(r grpc.ServiceRegistrar) {
		r.RegisterService(echoDesc("test.A"), time.Now())
		r.RegisterService(echoDesc("g2g.B"), &echo{})
	}})
	want := "service \"test.A\": time.Time does not implement transport.echoServer\nservice \"g2g.B\": the packages g2g and g2g.* are reserved"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if services, err := collectAll(Program{}); err != nil || !services.None() {
		t.Errorf("empty Program: got error %v, want none and no services", err)
	}
}

// Services from Program.Server pass the same checks as those from Program.Register, and the application cannot start
// the server that it receives.
func TestServicesOfAServerAreChecked(t *testing.T) {
	_, err := collectAll(Program{
		Server: func(s *grpc.Server) {
			s.RegisterService(echoDesc("g2g.gossip.v1.Gossip"), &echo{})
			s.RegisterService(echoDesc("test.Echo"), &echo{})
			if err := s.Serve(new(net.TCPListener)); !errors.Is(err, grpc.ErrServerStopped) {
				t.Errorf("Serve = %v, want ErrServerStopped", err)
			}
		},
		Register: func(r grpc.ServiceRegistrar) { r.RegisterService(echoDesc("test.Echo"), &echo{}) },
	})
	want := `service "g2g.gossip.v1.Gossip": the packages g2g and g2g.* are reserved` + "\n" + `service "test.Echo": registered twice`
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	// A nil server stands for a version of gRPC whose private fields cannot be read.
	if list, err := adopt(nil); err == nil || !strings.Contains(err.Error(), "does not support grpc-go") {
		t.Errorf("adopt of an unreadable server = %v, %v; want an unsupported grpc-go error", list, err)
	}
}

// A service whose descriptor has no HandlerType skips the type check and is served.
func TestServiceWithoutHandlerType(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		desc := echoDesc("test.Echo")
		desc.HandlerType = nil
		services, err := collectAll(Program{Register: func(r grpc.ServiceRegistrar) { r.RegisterService(desc, &echo{}) }})
		if err != nil {
			t.Fatal(err)
		}
		nw.root.serveGossip(stubGossipServer{}, func(c *ServerConfig) { c.Services = services })
		expectStatus(t, callEcho(nw.newMember("10.0.0.2", pki.Client).channel(nw.root), 1), codes.OK, "")
	})
}

// Registering a service after CollectServices has returned panics, because the service would never be served.
func TestLateServiceIsRefused(t *testing.T) {
	var kept grpc.ServiceRegistrar
	if _, err := collectAll(Program{Register: func(r grpc.ServiceRegistrar) { kept = r }}); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if got := recover(); got != `service "test.Echo": registered after the node was opened` {
			t.Errorf("got panic %v, want one about the late registration", got)
		}
	}()
	kept.RegisterService(echoDesc("test.Echo"), &echo{})
}

// Members in both modes can call application services, and get Unimplemented for unknown methods. Non-members cannot tell
// which methods exist.
func TestServicesAreForMembers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		var caller pki.Member
		nw.root.serveEcho(&echo{before: func(ctx context.Context) error {
			caller, _ = MemberFrom(ctx)
			return nil
		}})
		for i, mode := range []pki.Mode{pki.Server, pki.Client} {
			n := nw.newMember("10.0.1."+string(rune('1'+i)), mode)
			conn := n.dialUnverified(nw.root)
			if err := callEcho(conn, 1); err != nil || caller.ID != n.ID() || caller.Mode() != mode {
				t.Errorf("%s: got error %v and caller %s in %s mode, want that member", mode, err, caller.ID, caller.Mode())
			}
			for _, method := range []string{"/test.Echo/Other", "/test.Other/Unary", "/other"} {
				err := callMethod(conn, method)
				// gRPC itself rejects the malformed name "/other", with a message of its own.
				if status.Code(err) != codes.Unimplemented || method != "/other" && status.Convert(err).Message() != "no method "+method+" here" {
					t.Errorf("%s: got %v, want Unimplemented", method, err)
				}
			}
			settle()
			if conn.GetState() != connectivity.Ready {
				t.Errorf("the connection is %s after calls to unknown methods, want READY", conn.GetState())
			}
		}
		nonMember := nw.newNonMember("10.0.2.1")
		for _, method := range []string{echoUnary, echoStream, "/test.Echo/Other", "/test.Other/Unary"} {
			expectStatus(t, callMethod(nonMember.dialUnverified(nw.root), method), codes.PermissionDenied, "refused "+method+": not a member of this network: its leaf is for another network")
		}
	})
}

// g2g's own methods keep their message size limit on a server whose application services allow larger messages.
func TestEachServiceHasItsOwnBound(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		n := nw.newMember("10.0.0.2", pki.Server)
		conn := n.dialUnverified(nw.root)
		join := func(size int) error {
			_, err := gossippb.NewGossipClient(conn).Join(t.Context(), &gossippb.JoinRequest{Beat: make([]byte, size)})
			return err
		}
		// A field's tag and length add 4 bytes to a payload near MaxMessage, and 5 bytes to one near programMessage.
		for _, size := range []int{MaxMessage - 100, MaxMessage - 4} {
			expectStatus(t, join(size), codes.OK, "")
		}
		expectStatus(t, join(MaxMessage), codes.ResourceExhausted, "grpc: received message larger than max (65540 vs. 65536)")
		expectStatus(t, join(programMessage-100), codes.ResourceExhausted, "grpc: received message larger than max (4194209 vs. 65536)")
		expectStatus(t, join(programMessage), codes.ResourceExhausted, "grpc: received message larger than max (4194309 vs. 4194304)")
		if err := callEcho(conn, programMessage-100); err != nil {
			t.Errorf("application message just below the limit: %v", err)
		}
		expectStatus(t, callEcho(conn, programMessage), codes.ResourceExhausted, "grpc: received message larger than max (4194309 vs. 4194304)")
		// A channel rejects an oversized request before sending it.
		channel := n.channel(nw.root)
		if err := callEcho(channel, programMessage-100); err != nil {
			t.Errorf("application message just below the limit, through a channel: %v", err)
		}
		expectStatus(t, callEcho(channel, programMessage), codes.ResourceExhausted, "trying to send message larger than max (4194309 vs. 4194304)")
	})
}

// A response of one of g2g's own methods may be exactly MaxMessage bytes, including 4 bytes for its field's tag and
// length.
func TestOwnAnswersAreBounded(t *testing.T) {
	answer := func(size int) error {
		var desc grpc.ServiceDesc
		desc.Methods = []grpc.MethodDesc{{Handler: func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
			return &wrapperspb.BytesValue{Value: make([]byte, size)}, nil
		}}}
		_, err := bounded(desc, NewRegistry()).Methods[0].Handler(nil, t.Context(), nil, nil)
		return err
	}
	expectStatus(t, answer(MaxMessage-4), codes.OK, "")
	expectStatus(t, answer(MaxMessage), codes.ResourceExhausted, "trying to send message larger than max (65540 vs. 65536)")
}

// decodeBounded accepts an empty message, passes on the decoder's error and rejects a malformed message.
func TestOwnMessagesAreProtobuf(t *testing.T) {
	m := &gossippb.JoinRequest{}
	if err := decodeBounded(func(v any) error { return nil }, m, MaxMessage); err != nil || m.GetContact() != nil {
		t.Errorf("decodeBounded of an empty message: got %v, %v; want an empty request", m, err)
	}
	broken := errors.New("broken")
	if err := decodeBounded(func(any) error { return broken }, m, MaxMessage); !errors.Is(err, broken) {
		t.Errorf("decodeBounded = %v, want the decoder's error", err)
	}
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		conn := nw.newMember("10.0.0.2", pki.Server).dialUnverified(nw.root)
		in := &wrapperspb.BytesValue{Value: []byte{0xff}} // field 1 of a join is a message
		err := conn.Invoke(t.Context(), gossippb.Gossip_Join_FullMethodName, in, &gossippb.JoinResponse{})
		if status.Code(err) != codes.Internal || !strings.Contains(err.Error(), "failed to unmarshal the received message") {
			t.Errorf("malformed request: got %v, want Internal with an unmarshal error", err)
		}
	})
}

// A non-member is cut off at the gate's byte limit, however large the messages that members may send.
func TestNonMembersAreByteLimitedDespiteServices(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		nonMember := nw.newNonMember("10.0.0.2")
		conn := nonMember.dialUnverified(nw.root)
		// The call is refused at its headers, and that response may arrive before the connection is cut.
		if err := callEcho(conn, programMessage-100); status.Code(err) != codes.Unavailable && status.Code(err) != codes.PermissionDenied {
			t.Errorf("got %v, want Unavailable or PermissionDenied", err)
		}
		settle()
		if dropped := nw.root.gate.Counts().Dropped; dropped != 1 {
			t.Errorf("the gate dropped %d connections, want 1", dropped)
		}
	})
}

// The headers of application calls are limited too.
func TestApplicationHeadersAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		channel := nw.newMember("10.0.0.2", pki.Server).channel(nw.root)
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "x", strings.Repeat("x", programHeaders))
		if err := channel.Invoke(ctx, echoUnary, &wrapperspb.BytesValue{}, &wrapperspb.BytesValue{}); status.Code(err) != codes.Internal {
			t.Errorf("call with oversized headers: got %v, want Internal", err)
		}
	})
}

// Application streams have larger flow-control windows than gossip, whose windows would allow only 0.8 MB/s at an RTT of 80
// ms.
func TestApplicationStreamsHaveLargeWindows(t *testing.T) {
	testenv.Medium(t)
	const size, messages = 64 << 10, 256 // 16 MiB
	for _, c := range []struct {
		name     string
		up, down int // messages that the client sends, and responses to each of them
	}{{"up", messages, 1}, {"down", 1, messages}} {
		t.Run(c.name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetworkWithLatency(t, 40*time.Millisecond)
				nw.root.serveEcho(&echo{times: c.down})
				channel := nw.newMember("10.0.0.2", pki.Server).channel(nw.root)
				expectStatus(t, callEcho(channel, 1), codes.OK, "")
				began := time.Now()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				s, err := openEchoStream(ctx, channel, size)
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					for range c.up - 1 {
						_ = s.SendMsg(&wrapperspb.BytesValue{Value: make([]byte, size)})
					}
					_ = s.CloseSend()
				}()
				got := 0
				for {
					if err := s.RecvMsg(new(wrapperspb.BytesValue)); errors.Is(err, io.EOF) {
						break
					} else if err != nil {
						t.Fatal(err)
					}
					got++
				}
				// With gossip's windows, the 16 MiB would take about 20 s.
				if took := time.Since(began); got != messages || took > 2500*time.Millisecond {
					t.Errorf("got %d messages in %s, want %d within 2.5s", got, took, messages)
				} else {
					t.Logf("%.1f MB/s", float64(size*messages)/1e6/took.Seconds())
				}
			})
		})
	}
}

// Gossip connections keep small flow-control windows, because a node must buffer as much as its window lets a peer send.
func TestGossipKeepsSmallWindows(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetworkWithLatency(t, 40*time.Millisecond)
		nw.root.serveEcho(&echo{times: 64})
		n := nw.newMember("10.0.0.2", pki.Server)
		conn, err := n.pool.Conn(nw.root.ID(), []string{nw.root.address})
		if err != nil {
			t.Fatal(err)
		}
		expectStatus(t, callEcho(conn, 1), codes.OK, "")
		// Download 64 messages of about one window each. At one window per round trip of 80 ms, that takes about 5 s.
		began := time.Now()
		s, err := openEchoStream(t.Context(), conn, window-100)
		if err != nil {
			t.Fatal(err)
		}
		for range 64 {
			if err := s.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took < 2500*time.Millisecond {
			t.Errorf("4 MiB took %s, want at least 2.5s with a small window", took)
		}
	})
}

// programMessage is the default limit on the size of an application's message.
const programMessage = 4 << 20

// New calls move to a new connection at the maximum age, and a stream stays on the old one.
func TestStreamsOutliveTheConnectionAge(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{}, func(c *ServerConfig) { c.MaxConnectionAge = 10 * time.Second })
		channel := nw.newMember("10.0.0.2", pki.Client).channel(nw.root)
		var streams []grpc.ClientStream
		// Each stream starts after the previous connection has aged out. The total exceeds MaxInboundPerPeer, which
		// must not apply to a node with services.
		for range 2 * MaxInboundPerPeer {
			s, err := openEchoStream(t.Context(), channel, 1)
			if err != nil {
				t.Fatal(err)
			}
			streams = append(streams, s)
			advance(12 * time.Second)
		}
		advance(time.Hour)
		if got := nw.root.registry.Counts().Inbound; got != len(streams) {
			t.Errorf("got %d connections, want one for each of the %d streams", got, len(streams))
		}
		for i, s := range streams {
			if err := errors.Join(s.SendMsg(wrapperspb.Bytes([]byte("x"))), s.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
				t.Errorf("stream %d: %v", i, err)
			}
		}
	})
}

// At the limit, a peer's idle connections are closed before one that carries a stream.
func TestIdleConnectionsAreClosedFirst(t *testing.T) {
	testenv.Medium(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		n := nw.newMember("10.0.0.2", pki.Client)
		s, err := openEchoStream(t.Context(), n.channel(nw.root), 1)
		if err != nil {
			t.Fatal(err)
		}
		// Each new pool opens another connection from the same member, which is idle after one call.
		for range MaxServingPerPeer + 4 {
			pool := NewPool(PoolConfig{Source: n, Registry: NewRegistry(), Dial: n.pool.config.Dial})
			t.Cleanup(pool.Close)
			expectStatus(t, callEcho(pool.Channel(nw.root.ID(), []string{nw.root.address}, func(context.Context) []string { return nil }), 1), codes.OK, "")
		}
		if got := nw.root.registry.Counts().Inbound; got != MaxServingPerPeer {
			t.Errorf("got %d open connections, want %d", got, MaxServingPerPeer)
		}
		if err := errors.Join(s.SendMsg(wrapperspb.Bytes([]byte("x"))), s.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
			t.Errorf("the stream on the oldest connection: %v", err)
		}
	})
}

// The limits of g2g's own methods assume uncompressed messages.
func TestOwnMethodsRefuseCompression(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		conn := nw.newMember("10.0.0.2", pki.Server).gossipClient(nw.root)
		_, err := conn.Join(t.Context(), &gossippb.JoinRequest{}, grpc.UseCompressor(gzip.Name))
		expectStatus(t, err, codes.Unimplemented, `g2g's own methods do not accept "gzip" compression`)
	})
}

// An unauthenticated client must not be able to make a node decompress anything.
func TestRegistrationRefusesCompression(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		stream, err := gossippb.NewRegistrationClient(nw.newNonMember("10.0.0.2").dial(nw.root)).Register(t.Context(), grpc.UseCompressor(gzip.Name))
		if err == nil {
			_, err = ask(stream, aHello)
		}
		expectStatus(t, err, codes.Unimplemented, `g2g's own methods do not accept "gzip" compression`)
	})
}
