package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/gossippb"
	causes "github.com/g2g-net/g2g/proto/health"
)

const (
	shop    = "shop-prod" // the name of an application
	anyPort = "127.0.0.1:0"
)

// withRoute adds a route that every member may use.
func withRoute(service, protocol, backend string) func(*testNode) {
	return func(tn *testNode) {
		tn.cfg.Routes = append(tn.cfg.Routes, config.Rule{Service: service, Protocol: protocol, Address: backend, Allow: node.Allow("*")})
	}
}

// withForward adds a forward that accepts every provider.
func withForward(service, protocol string) func(*testNode) {
	return func(tn *testNode) {
		local(tn)
		tn.cfg.Forwards = append(tn.cfg.Forwards, config.Rule{Service: service, Protocol: protocol, Address: anyPort, Allow: node.Allow("*")})
	}
}

// withBalance sets the balancing mode of the rules that the node has so far.
func withBalance(mode string) func(*testNode) {
	return func(tn *testNode) {
		for _, rules := range [][]config.Rule{tn.cfg.Routes, tn.cfg.Forwards} {
			for i := range rules {
				rules[i].Balance = mode
			}
		}
	}
}

// inBothModes runs a subtest for each balancing mode.
func inBothModes(t *testing.T, f func(t *testing.T, mode string)) {
	t.Helper()
	for _, mode := range []string{"call", config.BalanceConnection} {
		t.Run(mode, func(t *testing.T) { f(t, mode) })
	}
}

// runApplication runs f on a proxyFixture whose route and forward carry the application shop. Both nodes have the lowest
// proxy.max_message, and the provider also has a Go service.
func runApplication(t *testing.T, mode string, b *backend, f func(p *proxyFixture)) {
	t.Helper()
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		b.open(nw, anyPort)
		defer b.close()
		smallMessages := func(tn *testNode) { tn.cfg.Proxy.MaxMessage = 64 << 10 }
		p := &proxyFixture{testNetwork: nw, backend: b}
		p.far = nw.startFounder(withRoute(shop, config.ProtocolGRPCApp, b.at), withBalance(mode), smallMessages, withEcho)
		p.own = nw.joinServer(1, p.far, withForward(shop, config.ProtocolGRPCApp), withBalance(mode), smallMessages)
		nw.waitFor(10*time.Second, "the provider is in the query order", func() bool { return len(p.own.Serving(shop)) == 1 })
		p.conn = nw.dialForward(p.own.Info().Forwards[0])
		defer p.conn.Close()
		f(p)
	})
}

// checkHealth asks for the health of a whole server.
func checkHealth(conn grpc.ClientConnInterface) (grpc_health_v1.HealthCheckResponse_ServingStatus, error) {
	reply, err := grpc_health_v1.NewHealthClient(conn).Check(context.Background(), &grpc_health_v1.HealthCheckRequest{})
	return reply.GetStatus(), err
}

// One route and one forward carry every service of the backend, with the caller's identity and both allow lists.
func TestApplicationCarriesEveryService(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		runApplication(t, mode, &backend{health: health.NewServer()}, func(p *proxyFixture) {
			p.expectMode(p.conn, p.backend, mode == config.BalanceConnection)
			if got := p.backend.last().Get("g2g-peer-id"); !slices.Equal(got, []string{p.own.ID().String()}) {
				t.Errorf("the backend got the caller %q, want %s", got, p.own.ID())
			}
			if got, err := checkHealth(p.conn); got != grpc_health_v1.HealthCheckResponse_SERVING {
				t.Errorf("health check: got %v, %v; want SERVING", got, err)
			}
			_, err := ask(context.Background(), p.conn, "/other.Service/Say", "hello")
			expectErrorContains(t, err, "unknown service other.Service") // the backend's own words
			p.own.expectChecks(shop, "")

			// A client learns from the backend that it is not serving, even after the route was withdrawn.
			p.backend.health.Shutdown()
			p.waitFor(20*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(shop)) == 0 })
			if got, err := checkHealth(p.conn); got != grpc_health_v1.HealthCheckResponse_NOT_SERVING {
				t.Errorf("health check: got %v, %v; want NOT_SERVING", got, err)
			}
			p.expectCall(p.conn, codes.Unavailable)
			p.backend.health.Resume()
			p.waitFor(20*time.Second, "the route is back", func() bool { return len(p.own.Serving(shop)) == 1 })

			stream := p.chat(p.conn)
			p.expectCode("a stream", stream.ping(), codes.OK)
			p.far.allow(p.far)
			p.advance(time.Second)
			if stream.ping() == nil {
				t.Error("a stream has outlasted its caller's access")
			}
			p.expectCall(p.conn, codes.PermissionDenied)
			p.own.expectChecks(shop, causes.CauseDenied)
		})
	})
}

// No path leads from an application's forward, or from a member's own connection, to anything but a valid service of the
// application's backend. The inner service must have a valid name outside the package g2g, and a route accepts only its
// own form of path.
func TestApplicationPathsReachNothingElse(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		var strays atomic.Int32
		countStray := grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			strays.Add(1)
			return status.Error(codes.NotFound, "the application's backend")
		})
		runApplication(t, mode, &backend{health: health.NewServer(), options: []grpc.ServerOption{countStray}}, func(p *proxyFixture) {
			other := p.testNetwork.backend()
			defer other.close()
			withRoute(backendName, "", other.at)(p.far)
			withRoute("db", config.ProtocolTCP, other.at)(p.far)
			p.far.reload(p.far.cfg)
			refuse := func(conn grpc.ClientConnInterface, path string) {
				t.Helper()
				ctx := metadata.AppendToOutgoingContext(context.Background(), "g2g-connection", "true")
				if _, err := ask(ctx, conn, path, "hello"); status.Code(err) != codes.Unimplemented {
					t.Errorf("%s: got %v, want Unimplemented", path, err)
				}
			}
			direct := p.own.dialPeer(p.far.name)
			for _, path := range []string{
				gossippb.Gossip_Ping_FullMethodName, "/g2g.admin.Admin/Show", "/g2g/Other", "/../Say", "/./Say", "//Say", "/a..b/Say", "/%2e%2e/Say",
				"/a b/Say", "/test.Backend/", "/test.Backend/..", "/db" + say, "/.." + say, "/../db/g2g.Tunnel", "/test.Backend/Say?x",
			} {
				refuse(p.conn, path)
				refuse(direct, "/"+shop+path)
			}
			refuse(p.conn, "/g2g/Tunnel")
			refuse(p.conn, "/g2g/Check")

			// Each kind of route accepts only its own form of path.
			for _, path := range []string{
				"/" + shop + "/Say", "/" + shop + "/g2g.Tunnel", "/" + backendName + say, "/" + backendName + "/g2g/Tunnel", "/db/g2g/Tunnel",
				"/db/g2g/Check", "/test.Echo" + echoUnary,
			} {
				refuse(direct, path)
			}
			if strays.Load() != 0 || len(p.backend.all())+len(other.all()) != 0 {
				t.Errorf("the backends got %d unknown calls and the requests %q and %q, want none", strays.Load(), p.backend.all(), other.all())
			}

			// The names of the provider's Go service and other routes are only services that the application lacks.
			for _, path := range []string{echoUnary, "/db/g2g.Tunnel"} {
				_, err := ask(context.Background(), p.conn, path, "hello")
				expectErrorContains(t, err, "the application's backend")
			}
		})
	})
}

// Forwards and a program's clients use only the providers that have their protocol, whatever the name.
func TestApplicationNamesakes(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		protocols := []string{config.ProtocolGRPCApp, config.ProtocolGRPC, config.ProtocolTCP}
		caller := nw.startFounder(func(tn *testNode) {
			for _, protocol := range protocols {
				withForward(backendName, protocol)(tn)
			}
		})
		var backends []*backend
		var providers []*testNode
		for i, protocol := range protocols {
			b := nw.backend()
			nw.t.Cleanup(b.close)
			backends = append(backends, b)
			providers = append(providers, nw.joinServer(i+1, caller, withRoute(backendName, protocol, b.at)))
		}
		nw.waitFor(10*time.Second, "all are providers", func() bool { return len(caller.Serving(backendName)) == len(protocols) })

		options, err := caller.DialOptions(node.Allow("*"))
		own, ownErr := grpc.NewClient("g2g:///grpc-app/"+backendName+"?pick=order", options...)
		if err := errors.Join(err, ownErr); err != nil {
			t.Fatal(err)
		}
		conns := []*grpc.ClientConn{own, caller.newClient("grpc-app/" + backendName)}
		for _, address := range caller.Info().Forwards {
			conns = append(conns, nw.dialForward(address))
		}
		for _, conn := range conns {
			for range 4 {
				nw.expectCall(conn, codes.OK)
			}
			nw.expectCode("a stream", nw.chat(conn).ping(), codes.OK)
			_ = conn.Close()
		}
		for i, want := range []int{15, 5, 5} {
			stats := providers[i].serviceStats()
			if got := len(backends[i].all()); got != want || stats.Errors[codes.Unimplemented] != 0 {
				t.Errorf("%s: the backend got %d calls, want %d; the route counted the errors %v", protocols[i], got, want, stats.Errors)
			}
		}

		// Without a route of its own protocol, a caller learns why, instead of reaching a namesake.
		providers[0].stop()
		nw.settle()
		conn := nw.dialForward(caller.Info().Forwards[0])
		defer conn.Close()
		_, err = ask(context.Background(), conn, say, "hello")
		expectErrorContains(t, err, "another protocol")
		program := caller.newClient("grpc-app/" + backendName)
		defer program.Close()
		_, err = ask(context.Background(), program, say, "hello")
		expectErrorContains(t, err, "no available peer")
	})
}

// An application's messages can exceed proxy.max_message. Only the limits of its client and backend apply, with their own
// errors. The nodes pass messages on in pieces and do not decompress them, so a huge one cannot exhaust their memory.
func TestApplicationCarriesLargeMessages(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		runApplication(t, mode, &backend{options: []grpc.ServerOption{grpc.MaxRecvMsgSize(1 << 20)}}, func(p *proxyFixture) {
			stream := p.chat(p.conn)
			for _, size := range []int{64<<10 - 4, 64<<10 - 3, 0, 96 << 10, 900 << 10, 1} { // the first fills proxy.max_message exactly
				sent, got := strings.Repeat("x", size), text("")
				if err := errors.Join(stream.SendMsg(text(sent)), stream.RecvMsg(got)); err != nil || got.GetValue() != "re: "+sent {
					t.Errorf("%d bytes: got %d bytes, %v", size, len(got.GetValue()), err)
				}
			}
			direct := p.dialForward(p.backend.at)
			defer direct.Close()
			tooLarge := strings.Repeat("x", 2<<20)
			_, want := ask(context.Background(), direct, say, tooLarge)
			if _, got := ask(context.Background(), p.conn, say, tooLarge); status.Code(got) != codes.ResourceExhausted || got.Error() != want.Error() {
				t.Errorf("over the backend's limit: got %v, want %v", got, want)
			}
		})
	})
}

// A marker is a stand-in for a compression algorithm, with gRPC's older interface, which needs no registration. It only puts
// a prefix in front of each message, so that no real decompressor can read the result.
type marker struct {
	name  string
	reads *atomic.Int32
}

func (m marker) Type() string { return m.name }

type markWriter struct{ marker }

func (markWriter) Do(w io.Writer, message []byte) error {
	_, err := w.Write(append([]byte("marked"), message...))
	return err
}

type markReader struct{ marker }

func (m markReader) Do(r io.Reader) ([]byte, error) {
	m.reads.Add(1)
	all, err := io.ReadAll(r)
	message, ok := bytes.CutPrefix(all, []byte("marked"))
	if !ok {
		return nil, errors.New("the message was changed")
	}
	return message, err
}

// Compressed messages pass in both directions as they were sent, whether or not the nodes know the algorithm.
//
//nolint:staticcheck // only the deprecated options can use an algorithm that the nodes in this process lack
func TestApplicationLeavesCompressionAlone(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		for _, name := range []string{"gzip", "zstd"} {
			t.Run(name, func(t *testing.T) {
				m := marker{name, new(atomic.Int32)}
				b := &backend{options: []grpc.ServerOption{grpc.RPCCompressor(markWriter{m}), grpc.RPCDecompressor(markReader{m})}}
				runApplication(t, mode, b, func(p *proxyFixture) {
					p.far.changeRules(func(rule *config.Rule) { rule.NoHealthCheck = true }) // the node could not read the answer
					p.settle()
					conn := p.dialForward(p.own.Info().Forwards[0], grpc.WithCompressor(markWriter{m}), grpc.WithDecompressor(markReader{m}))
					defer conn.Close()
					for _, size := range []int{1, 8 << 10, 300 << 10} {
						sent := strings.Repeat("x", size)
						if got, err := ask(context.Background(), conn, say, sent); err != nil || got != "you said "+sent {
							t.Errorf("%d bytes: got %d bytes, %v", size, len(got), err)
						}
					}
					md := b.last()
					if m.reads.Load() != 6 || !strings.Contains(strings.Join(md["grpc-accept-encoding"], ","), name) || md["g2g-encoding"] != nil {
						t.Errorf("got %d compressed messages, want 6; the backend got the headers %v", m.reads.Load(), md)
					}
				})
			})
		}
	})
}

// A program's client can compress its calls to an application, and so can a backend whose client does not.
func TestApplicationWithGzip(t *testing.T) {
	compressResponses := grpc.StreamInterceptor(func(impl any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		return errors.Join(grpc.SetSendCompressor(s.Context(), "gzip"), handler(impl, s))
	})
	runApplication(t, "call", &backend{options: []grpc.ServerOption{compressResponses}}, func(p *proxyFixture) {
		program := p.own.newClient("grpc-app/" + shop)
		defer program.Close()
		sent := strings.Repeat("x", 20<<10)
		for _, conn := range []*grpc.ClientConn{program, p.conn} {
			for _, compressor := range []string{"gzip", "identity"} {
				if got, err := ask(context.Background(), conn, say, sent, grpc.UseCompressor(compressor)); err != nil || got != "you said "+sent {
					t.Errorf("%s to %s: got %d bytes, %v", compressor, conn.Target(), len(got), err)
				}
			}
		}
	})
}
