package integration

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

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// dialing returns a node option that calls f instead of dialing the backend address at. f can make the real dial.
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

// twoProviders runs f with two providers that each route to a backend, a node own that forwards to them, and a client of
// that forward. Before each node starts, change is called: with i = 0 and 1 for the providers, and with i = 2 and a nil
// backend for own.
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

// Two backends restart in turn, and each stops at the moment that the other returns. No call or stream fails.
func TestBackendsRestartWithoutAPause(t *testing.T) {
	testenv.Medium(t)
	twoProviders(t, func(int, *backend, *testNode) {}, func(nw *testNetwork, backends []*backend, own *testNode, forward *grpc.ClientConn) {
		program := testutil.Must(own.NewClientAllowing("g2g:///"+backendName, node.Allow("*")))
		defer program.Close()
		for i, downtime := range []time.Duration{4 * time.Second, 4 * time.Second, time.Second, 90 * time.Second, 12 * time.Second, time.Second} {
			b := backends[i%2]
			b.close()
			nw.advance(time.Millisecond)
			for range 4 {
				nw.expectCall(forward, codes.OK)
				nw.expectCall(program, codes.OK)
				testutil.NoError(nw.t, func() error { c := nw.chat(program); defer c.finish(); return c.ping() }())
				nw.advance(downtime / 4)
			}
			b.open(nw, b.at)
		}
	})
}

// finish ends a chat normally: it closes the sending side, and reads until the stream ends.
func (c chat) finish() {
	for _ = c.CloseSend(); c.RecvMsg(text("")) == nil; {
	}
}

// A backend that reports itself unhealthy gets no calls: they fail with the cause, or wait for it if they wait for ready.
// Once it has recovered, it serves as a last resort even before its route is advertised again.
func TestCallsToAWithdrawnBackend(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		program := testutil.Must(p.own.NewClientAllowing("g2g:///"+backendName, node.Allow("*")))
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

		// The backend recovers while its route is still withdrawn.
		p.backend.health.SetServingStatus("", notServing)
		p.waitFor(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
		p.backend.health.SetServingStatus("", serving)
		p.own.allow(p.own)                      // the forward's list now excludes the provider
		p.expectCall(p.conn, codes.Unavailable) // the allow list also applies to a last resort
		p.expectCall(program, codes.OK)
	})
}

// Dials to one of two backends hang. Calls still succeed within 4 s, through the other provider. A TCP call also succeeds
// if the only remaining backend takes 12 s to accept a connection.
func TestBlackHoledBackend(t *testing.T) {
	testenv.Medium(t)
	for _, protocol := range []string{"grpc", config.ProtocolTCP} {
		t.Run(protocol, func(t *testing.T) {
			var dialDelay [2]atomic.Int64 // how long a dial to each backend takes
			twoProviders(t, func(i int, b *backend, a *testNode) {
				for _, rules := range [][]config.Rule{a.cfg.Routes, a.cfg.Forwards} {
					for j := range rules {
						rules[j].Protocol = protocol
						rules[j].Allow = node.Allow("*")
						rules[j].NoHealthCheck = b != nil && protocol == "grpc"
					}
				}
				if b != nil {
					dialing(b.at, func(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
						select {
						case <-time.After(time.Duration(dialDelay[i].Load())):
							return dial()
						case <-ctx.Done():
							return nil, ctx.Err()
						}
					})(a)
				}
			}, func(nw *testNetwork, backends []*backend, own *testNode, _ *grpc.ClientConn) {
				// call uses a new connection, because a TCP forward picks a provider per connection.
				call := func(within time.Duration) {
					conn := nw.dialForward(own.Info().Forwards[0])
					defer conn.Close()
					ctx, cancel := context.WithTimeout(context.Background(), within)
					defer cancel()
					_, err := ask(ctx, conn, say, "hello")
					nw.expectCode(fmt.Sprint("a call within ", within), err, codes.OK)
				}
				dialDelay[0].Store(int64(time.Hour))
				for range 8 {
					call(4 * time.Second)
					nw.advance(time.Second)
				}

				// Restart the working backend to drop its connections, and then make it slow.
				backends[1].close()
				backends[1].open(nw, backends[1].at)
				nw.advance(time.Minute)
				dialDelay[1].Store(int64(12 * time.Second))
				if protocol == config.ProtocolTCP { // the first provider is withdrawn, so the forward waits for the slow one
					call(13 * time.Second)
				}
			})
		})
	}
}

// A route's connection to its backend starts to drop all data. With or without health checks, new calls move to a new
// connection within 4 s, and the stream on the old one stays open.
func TestRouteLeavesASilentConnection(t *testing.T) {
	for _, unchecked := range []bool{false, true} {
		t.Run(fmt.Sprint("unchecked=", unchecked), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				b := nw.backend()
				defer b.close()
				var latest atomic.Pointer[atomic.Bool] // the flag that silences the latest connection to the backend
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

// A backend has a single worker, so health checks queue behind calls. Its route stays while calls complete every 10 s. It
// is withdrawn if none completes for 25 s, or if the backend hangs while it is idle.
func TestBusyBackendStaysAndHungBackendGoes(t *testing.T) {
	testenv.Medium(t)
	runProxy(t, func(p *proxyFixture) {
		worker := make(chan struct{}, 1) // a semaphore, which health checks also need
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
		// load makes six calls that each occupy the worker for the duration work, and reports whether the route was
		// withdrawn meanwhile.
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
		if !load("25s") { // the calls still succeed, because there is no other provider
			t.Error("a backend that completes no call was not withdrawn")
		}
		p.waitFor(5*time.Second, "the route is back", func() bool { return len(p.own.Serving(backendName)) == 1 })
		p.advance(10 * time.Second)
		worker <- struct{}{} // occupy the worker permanently
		p.waitFor(8*time.Second, "an idle backend that hangs is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
	})
}

// A response is compressed between the nodes only if the backend compressed it.
func TestResponseKeepsItsCompression(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		large := text(strings.Repeat("x", 200<<10))
		prepared := new(grpc.PreparedMsg)
		// The text of a request selects how the backend encodes its response.
		p.serveWith(func(in grpc.ServerStream) error {
			request := text("")
			_ = in.RecvMsg(request)
			switch request.GetValue() {
			case "prepare": // encodes the message without compression, for later use by "secret"
				_ = prepared.Encode(in, large)
			case "secret": // an uncompressed message on a stream that uses gzip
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
				// The prepared message must be encoded on a stream without compression.
				if response == "prepare" && request == "gzip" {
					continue
				}
				before := p.own.parts.Self.Member().Registry.Traffic().Socket.Read
				got, err := ask(context.Background(), p.conn, say, response, grpc.UseCompressor(request))
				wireBytes := p.own.parts.Self.Member().Registry.Traffic().Socket.Read - before
				// The response has 200 KiB, so less than half of that on the wire means that it was compressed.
				if got != large.GetValue() || (wireBytes < 100<<10) != (response == "gzip") {
					t.Errorf("request %s, response %s: %d bytes between the nodes, error %v; want compression only for a gzip response",
						request, response, wireBytes, err)
				}
			}
		}
	})
}

// A node that is asked to stop keeps its forward working while a local client uses it, up to stop.timeout. This holds even
// if the client's first call comes after the request to stop, the provider is behind a relay, and both allow lists name
// roles.
func TestForwardOutlastsTheSignalToStop(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		b := n.backend()
		defer b.close()
		provider := n.addEdge(allowing(routing(b), "role:web"))
		caller := n.addEdge(allowing(forwarding, "role:db"))
		n.public[0].assignRoles(provider.ID(), "db")
		n.public[0].assignRoles(caller.ID(), "web")
		for _, c := range []struct {
			name        string
			calls       int           // made 3 s apart after the request to stop; -1 for no client
			least, most time.Duration // bounds on the time that the node takes to stop
		}{
			{"no client", -1, 0, time.Second},
			{"an idle client", 0, 5 * time.Second, 6 * time.Second},
			{"a client with last calls", 3, 14 * time.Second, 15 * time.Second},
			{"a client that goes on", 5, 18 * time.Second, 20 * time.Second},
		} {
			n.settle(1)
			conn := n.dialForward(caller.Info().Forwards[0])
			if c.calls >= 0 {
				conn.Connect()
				n.advance(time.Second)
			}
			began := time.Now()
			caller.cancel() // begins the shutdown
			for range c.calls {
				n.advance(3 * time.Second)
				n.expectCall(conn, codes.OK)
			}
			caller.stop()
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("with %s, the node stopped after %s, want between %s and %s", c.name, took, c.least, c.most)
			}
			_ = conn.Close()
			caller.start()
		}
	})
}
