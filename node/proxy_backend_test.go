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
)

// dialing passes the node's dials of a backend through f.
func dialing(at string, f func(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error)) func(*actor) {
	return func(a *actor) {
		dial := a.dial
		a.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != at {
				return dial(ctx, address)
			}
			return f(ctx, func() (net.Conn, error) { return dial(ctx, address) })
		}
	}
}

// twoProviders runs f with two routes and one forward, and a client for the latter.
func twoProviders(t *testing.T, change func(i int, b *backend, a *actor), f func(w *world, backends []*backend, own *actor, conn *grpc.ClientConn)) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		backends := []*backend{w.backend(), w.backend()}
		first := w.founder(routing(backends[0]), func(a *actor) { change(0, backends[0], a) })
		second := w.joinerWith(1, first, func(a *actor) { routing(backends[1])(a); change(1, backends[1], a) })
		own := w.joinerWith(2, first, func(a *actor) { forwarding(a); change(2, nil, a) })
		w.until(10*time.Second, "both provide it", func() bool { return len(own.Serving(backendName)) == 2 })
		conn := w.plain(own.Info().Forwards[0])
		f(w, backends, own, conn)
		_ = conn.Close()
		haltAll([]*actor{own, second, first})
		backends[0].close()
		backends[1].close()
	})
}

func TestBackendsRestartWithoutAPause(t *testing.T) {
	twoProviders(t, func(int, *backend, *actor) {}, func(w *world, backends []*backend, own *actor, forward *grpc.ClientConn) {
		program := testutil.Must(own.NewClient("g2g:///" + backendName))
		defer program.Close()
		for i, away := range []time.Duration{4 * time.Second, 4 * time.Second, time.Second, 90 * time.Second, 12 * time.Second, time.Second} {
			b := backends[i%2]
			b.close()
			w.pass(time.Millisecond)
			for range 4 {
				w.expectCall(forward, codes.OK)
				w.expectCall(program, codes.OK)
				testutil.NoError(w.t, func() error { c := w.chat(program); defer c.finish(); return c.ping() }())
				w.pass(away / 4)
			}
			b.open(w, b.at)
		}
	})
}

// finish ends a chat normally.
func (c chat) finish() {
	for _ = c.CloseSend(); c.RecvMsg(text("")) == nil; {
	}
}

func TestCallsToAWithdrawnBackend(t *testing.T) {
	inPassageTo(t, &backend{health: health.NewServer()}, func(p *passage) {
		program := testutil.Must(p.own.NewClient("g2g:///" + backendName))
		defer program.Close()
		p.backend.health.SetServingStatus("", notServing)
		p.until(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
		_, err := ask(context.Background(), p.conn, say, "hello")
		wantText(t, "the error", fmt.Sprint(err), "no available peer serves test.Backend (the backend behind n0 is unhealthy)")
		p.expectCall(program, codes.Unavailable)
		if got := p.backend.all(); len(got) > 0 {
			t.Errorf("the backend got %q", got)
		}
		time.AfterFunc(5*time.Second, func() { p.backend.health.SetServingStatus("", serving) })
		_, err = ask(context.Background(), program, say, "hello", grpc.WaitForReady(true))
		p.expectCode("a call that waits", err, codes.OK)

		p.backend.health.SetServingStatus("", notServing)
		p.until(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
		p.backend.health.SetServingStatus("", serving)
		p.own.allow(p.own)
		p.expectCall(p.conn, codes.Unavailable) // the allow list also applies to a last resort
		p.expectCall(program, codes.OK)
	})
}

func TestBlackHoledBackend(t *testing.T) {
	for _, protocol := range []string{"grpc", config.ProtocolTCP} {
		t.Run(protocol, func(t *testing.T) {
			var delay [2]atomic.Int64
			twoProviders(t, func(i int, b *backend, a *actor) {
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
			}, func(w *world, backends []*backend, own *actor, _ *grpc.ClientConn) {
				call := func(within time.Duration) {
					conn := w.plain(own.Info().Forwards[0])
					defer conn.Close()
					ctx, cancel := context.WithTimeout(context.Background(), within)
					defer cancel()
					_, err := ask(ctx, conn, say, "hello")
					w.expectCode(fmt.Sprint("a call within ", within), err, codes.OK)
				}
				delay[0].Store(int64(time.Hour))
				for range 8 {
					call(4 * time.Second)
					w.pass(time.Second)
				}
				backends[1].close()
				backends[1].open(w, backends[1].at)
				w.pass(time.Minute)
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
			inWorld(t, 5*time.Millisecond, func(w *world) {
				b := w.backend()
				defer b.close()
				var latest atomic.Pointer[atomic.Bool]
				far := w.founder(routing(b), func(a *actor) { a.cfg.Routes[0].NoHealthCheck = unchecked },
					dialing(b.at, func(_ context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
						conn, err := dial()
						latest.Store(new(atomic.Bool))
						return vanishing{conn, latest.Load()}, err
					}))
				own := w.joinerWith(1, far, forwarding)
				defer haltAll([]*actor{own, far})
				conn := w.plain(own.Info().Forwards[0])
				defer conn.Close()
				stream := w.chat(conn)
				defer stream.finish()
				testutil.NoError(w.t, stream.ping())
				hushed := latest.Load()
				hushed.Store(true)
				defer hushed.Store(false)
				w.until(4*time.Second, "calls use a new connection", func() bool {
					ctx, cancel := context.WithTimeout(context.Background(), time.Second)
					defer cancel()
					_, err := ask(ctx, conn, say, "hello")
					return err == nil
				})
				if running := far.serviceStats().Running; running != 1 {
					t.Errorf("%d calls are left on the old connection", running)
				}
				b.server.Stop()
			})
		})
	}
}

// serveWith replaces the backend's server with one that handles all methods with f.
func (p *passage) serveWith(f func(in grpc.ServerStream) error) {
	p.backend.close()
	l := testutil.Must(p.net.Host("127.0.0.1").Listen(p.backend.at))
	p.backend.server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error { return f(in) }))
	go func() { p.backend.served <- p.backend.server.Serve(l) }()
	p.pass(3 * time.Second)
}

func TestBusyBackendStaysAndHungBackendGoes(t *testing.T) {
	inPassage(t, func(p *passage) {
		worker := make(chan struct{}, 1) // health checks wait for it too
		p.serveWith(func(in grpc.ServerStream) error {
			request := text("")
			_ = in.RecvMsg(request)
			d, _ := time.ParseDuration(request.GetValue()) // 0 for a health check
			select {
			case worker <- struct{}{}:
				p.pass(d)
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
			p.pass(time.Second)
			p.until(5*time.Minute, "the calls end", func() bool {
				p.pass(time.Second)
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
		p.until(5*time.Second, "the route is back", func() bool { return len(p.own.Serving(backendName)) == 1 })
		p.pass(10 * time.Second)
		worker <- struct{}{}
		p.until(8*time.Second, "an idle backend that hangs is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
	})
}

func TestResponseKeepsItsCompression(t *testing.T) {
	inPassage(t, func(p *passage) {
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
					t.Errorf("request %s, response %s: %d bytes between the nodes, %v", request, response, read, err)
				}
			}
		}
	})
}

// The provider is behind a relay, and both lists name roles. The client's first call follows the signal.
func TestForwardOutlastsTheSignalToStop(t *testing.T) {
	inNAT(t, natWorld{}, 1, 0, func(n *natWorld) {
		b := n.backend()
		defer b.close()
		far, own := n.addEdge(allowing(routing(b), "role:web")), n.addEdge(allowing(forwarding, "role:db"))
		n.public[0].grants(far.ID(), "db")
		n.public[0].grants(own.ID(), "web")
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
			conn := n.plain(own.Info().Forwards[0])
			if c.calls >= 0 {
				conn.Connect()
				n.pass(time.Second)
			}
			began := time.Now()
			own.stop()
			for range c.calls {
				n.pass(3 * time.Second)
				n.expectCall(conn, codes.OK)
			}
			own.halt()
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("with %s, the node stopped after %s", c.name, took)
			}
			_ = conn.Close()
			own.start()
		}
	})
}
