package node

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// dialing passes the node's dials of a backend through f.
func dialing(at string, f func(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error)) func(*testNode) {
	return func(tn *testNode) {
		dial := tn.dial
		tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != at {
				return dial(ctx, address)
			}
			return f(ctx, func() (net.Conn, error) { return dial(ctx, address) })
		}
	}
}

// twoProviders runs f with two routes and one forward, and a client for the latter.
func twoProviders(t *testing.T, change func(i int, b *backend, a *testNode), f func(nw *testNetwork, backends []*backend, own *testNode, conn *grpc.ClientConn)) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		backends := []*backend{nw.backend(), nw.backend()}
		first := nw.startFounder(routing(backends[0]), func(tn *testNode) { change(0, backends[0], tn) })
		second := nw.joinServer(1, first, func(tn *testNode) { routing(backends[1])(tn); change(1, backends[1], tn) })
		own := nw.joinServer(2, first, func(tn *testNode) { forwarding(tn); change(2, nil, tn) })
		nw.waitFor(10*time.Second, "both provide it", func() bool { return len(own.Serving(backendName)) == 2 })
		conn := nw.dialForward(own.Info().Forwards[0])
		f(nw, backends, own, conn)
		_ = conn.Close()
		stopAll([]*testNode{own, second, first})
		backends[0].close()
		backends[1].close()
	})
}

func TestBackendsRestartWithoutAPause(t *testing.T) {
	testenv.Medium(t)
	twoProviders(t, func(int, *backend, *testNode) {}, func(nw *testNetwork, backends []*backend, own *testNode, forward *grpc.ClientConn) {
		program := testutil.Must(own.NewClient("g2g:///" + backendName))
		defer program.Close()
		for i, away := range []time.Duration{4 * time.Second, 4 * time.Second, time.Second, 90 * time.Second, 12 * time.Second, time.Second} {
			b := backends[i%2]
			b.close()
			nw.advance(time.Millisecond)
			for range 4 {
				nw.expectCall(forward, codes.OK)
				nw.expectCall(program, codes.OK)
				testutil.NoError(nw.t, func() error { c := nw.chat(program); defer c.finish(); return c.ping() }())
				nw.advance(away / 4)
			}
			b.open(nw, b.at)
		}
	})
}

// finish ends a chat normally.
func (c chat) finish() {
	for _ = c.CloseSend(); c.RecvMsg(text("")) == nil; {
	}
}

func TestCallsToAWithdrawnBackend(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		program := testutil.Must(p.own.NewClient("g2g:///" + backendName))
		defer program.Close()
		p.backend.health.SetServingStatus("", notServing)
		p.waitFor(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
		_, err := ask(context.Background(), p.conn, say, "hello")
		expectContains(t, "the error", fmt.Sprint(err), "no available peer serves test.Backend (the backend behind n0 is unhealthy)")
		p.expectCall(program, codes.Unavailable)
		if got := p.backend.all(); len(got) > 0 {
			t.Errorf("the withdrawn backend got %q, want no calls", got)
		}
		time.AfterFunc(5*time.Second, func() { p.backend.health.SetServingStatus("", serving) })
		_, err = ask(context.Background(), program, say, "hello", grpc.WaitForReady(true))
		p.expectCode("a call that waits", err, codes.OK)

		p.backend.health.SetServingStatus("", notServing)
		p.waitFor(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
		p.backend.health.SetServingStatus("", serving)
		p.own.allow(p.own)
		p.expectCall(p.conn, codes.Unavailable) // the allow list also applies to a last resort
		p.expectCall(program, codes.OK)
	})
}

func TestBlackHoledBackend(t *testing.T) {
	testenv.Medium(t)
	for _, protocol := range []string{"grpc", config.ProtocolTCP} {
		t.Run(protocol, func(t *testing.T) {
			var delay [2]atomic.Int64
			twoProviders(t, func(i int, b *backend, a *testNode) {
				for _, rules := range [][]config.Passage{a.cfg.Routes, a.cfg.Forwards} {
					for j := range rules {
						rules[j].Protocol, rules[j].Allow, rules[j].NoHealthCheck = protocol, Allow("*"), b != nil && protocol == "grpc"
					}
				}
				if b != nil {
					dialing(b.at, func(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
						select {
						case <-time.After(time.Duration(delay[i].Load())):
							return dial()
						case <-ctx.Done():
							return nil, ctx.Err()
						}
					})(a)
				}
			}, func(nw *testNetwork, backends []*backend, own *testNode, _ *grpc.ClientConn) {
				call := func(within time.Duration) {
					conn := nw.dialForward(own.Info().Forwards[0])
					defer conn.Close()
					ctx, cancel := context.WithTimeout(context.Background(), within)
					defer cancel()
					_, err := ask(ctx, conn, say, "hello")
					nw.expectCode(fmt.Sprint("a call within ", within), err, codes.OK)
				}
				delay[0].Store(int64(time.Hour))
				for range 8 {
					call(4 * time.Second)
					nw.advance(time.Second)
				}
				backends[1].close()
				backends[1].open(nw, backends[1].at)
				nw.advance(time.Minute)
				delay[1].Store(int64(12 * time.Second))
				if protocol == config.ProtocolTCP { // the other provider is withdrawn, so this one gets time
					call(13 * time.Second)
				}
			})
		})
	}
}

func TestRouteLeavesASilentConnection(t *testing.T) {
	for _, unchecked := range []bool{false, true} {
		t.Run(fmt.Sprint("unchecked=", unchecked), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				b := nw.backend()
				defer b.close()
				var latest atomic.Pointer[atomic.Bool]
				far := nw.startFounder(routing(b), func(tn *testNode) { tn.cfg.Routes[0].NoHealthCheck = unchecked },
					dialing(b.at, func(_ context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
						conn, err := dial()
						latest.Store(new(atomic.Bool))
						return vanishing{conn, latest.Load()}, err
					}))
				own := nw.joinServer(1, far, forwarding)
				defer stopAll([]*testNode{own, far})
				conn := nw.dialForward(own.Info().Forwards[0])
				defer conn.Close()
				stream := nw.chat(conn)
				defer stream.finish()
				testutil.NoError(nw.t, stream.ping())
				dropping := latest.Load()
				dropping.Store(true)
				defer dropping.Store(false)
				nw.waitFor(4*time.Second, "calls use a new connection", func() bool {
					ctx, cancel := context.WithTimeout(context.Background(), time.Second)
					defer cancel()
					_, err := ask(ctx, conn, say, "hello")
					return err == nil
				})
				if running := far.serviceStats().Running; running != 1 {
					t.Errorf("%d calls are running on the old connection, want 1", running)
				}
				b.server.Stop()
			})
		})
	}
}

// serveWith replaces the backend's server with one that handles all methods with f.
func (p *proxyFixture) serveWith(f func(in grpc.ServerStream) error) {
	p.backend.close()
	l := testutil.Must(p.net.Host("127.0.0.1").Listen(p.backend.at))
	p.backend.server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error { return f(in) }))
	go func() { p.backend.served <- p.backend.server.Serve(l) }()
	p.advance(3 * time.Second)
}

func TestBusyBackendStaysAndHungBackendGoes(t *testing.T) {
	testenv.Medium(t)
	runProxy(t, func(p *proxyFixture) {
		worker := make(chan struct{}, 1) // health checks wait for it too
		p.serveWith(func(in grpc.ServerStream) error {
			request := text("")
			_ = in.RecvMsg(request)
			d, _ := time.ParseDuration(request.GetValue()) // 0 for a health check
			select {
			case worker <- struct{}{}:
				p.advance(d)
				<-worker
			case <-in.Context().Done():
			}
			return in.SendMsg(text(""))
		})
		load := func(work string) (withdrawn bool) {
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					for range 2 {
						_, err := ask(context.Background(), p.conn, say, work)
						p.expectCode("a call of "+work, err, codes.OK)
					}
				})
			}
			p.advance(time.Second)
			p.waitFor(5*time.Minute, "the calls end", func() bool {
				p.advance(time.Second)
				withdrawn = withdrawn || len(p.own.Serving(backendName)) == 0
				return p.own.serviceStats().Running == 0
			})
			callers.Wait()
			return withdrawn
		}
		if load("10s") {
			t.Error("a backend that completes calls was withdrawn")
		}
		if !load("25s") { // it looks hung, but there is no other provider
			t.Error("a backend that completes no call was not withdrawn")
		}
		p.waitFor(5*time.Second, "the route is back", func() bool { return len(p.own.Serving(backendName)) == 1 })
		p.advance(10 * time.Second)
		worker <- struct{}{}
		p.waitFor(8*time.Second, "an idle backend that hangs is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
	})
}

// A response is compressed between the nodes only if the backend compressed it.
func TestResponseKeepsItsCompression(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		large := text(strings.Repeat("x", 200<<10))
		prepared := new(grpc.PreparedMsg)
		p.serveWith(func(in grpc.ServerStream) error {
			request := text("")
			_ = in.RecvMsg(request)
			switch request.GetValue() {
			case "prepare": // for a stream without compression
				_ = prepared.Encode(in, large)
			case "secret":
				_ = grpc.SetSendCompressor(in.Context(), "gzip")
				return in.SendMsg(prepared)
			case "gzip", "identity":
				_ = grpc.SetSendCompressor(in.Context(), request.GetValue())
			default:
				return io.EOF
			}
			return in.SendMsg(large)
		})
		for _, request := range []string{"identity", "gzip"} {
			for _, response := range []string{"prepare", "gzip", "identity", "secret"} {
				if response == "prepare" && request == "gzip" {
					continue
				}
				before := p.own.self.Member().Registry.Traffic().Socket.Read
				got, err := ask(context.Background(), p.conn, say, response, grpc.UseCompressor(request))
				read := p.own.self.Member().Registry.Traffic().Socket.Read - before
				if got != large.GetValue() || (read < 100<<10) != (response == "gzip") {
					t.Errorf("request %s, response %s: %d bytes between the nodes, error %v; want compression only for a gzip response",
						request, response, read, err)
				}
			}
		}
	})
}

// The provider is behind a relay, and both lists name roles. The client's first call follows the signal.
func TestForwardOutlastsTheSignalToStop(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		b := n.backend()
		defer b.close()
		far, own := n.addEdge(allowing(routing(b), "role:web")), n.addEdge(allowing(forwarding, "role:db"))
		n.public[0].assignRoles(far.ID(), "db")
		n.public[0].assignRoles(own.ID(), "web")
		for _, c := range []struct {
			name        string
			calls       int // -1 for no client
			least, most time.Duration
		}{
			{"no client", -1, 0, time.Second},
			{"an idle client", 0, 5 * time.Second, 6 * time.Second},
			{"a client with last calls", 3, 14 * time.Second, 15 * time.Second},
			{"a client that goes on", 5, 18 * time.Second, 20 * time.Second},
		} {
			n.settle(1)
			conn := n.dialForward(own.Info().Forwards[0])
			if c.calls >= 0 {
				conn.Connect()
				n.advance(time.Second)
			}
			began := time.Now()
			own.cancel()
			for range c.calls {
				n.advance(3 * time.Second)
				n.expectCall(conn, codes.OK)
			}
			own.stop()
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("with %s, the node stopped after %s, want between %s and %s", c.name, took, c.least, c.most)
			}
			_ = conn.Close()
			own.start()
		}
	})
}
