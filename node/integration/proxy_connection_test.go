package integration

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// byConnection makes a route or forward carry whole client connections instead of single calls.
func byConnection(p *config.Rule) { p.Balance = config.BalanceConnection }

// expectMode makes a call, and checks whether it was carried in a whole connection or proxied as a single call. The
// backend sees a user agent only in the second case.
func (nw *testNetwork) expectMode(conn *grpc.ClientConn, b *backend, wantWhole bool) {
	nw.t.Helper()
	nw.expectCall(conn, codes.OK)
	if md := b.last(); (md.Get("user-agent") == nil) != wantWhole {
		nw.t.Errorf("want a whole connection: %t; the backend got %v", wantWhole, md)
	}
}

// When whole connections are carried, the backend still gets the caller's real identity and current roles, and only the
// routed service can be called. Limits, statistics and allow lists apply as they do to single calls.
func TestConnectionModeKeepsIdentityAndHidesServices(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		p.far.changeRules(byConnection)
		p.advance(3 * time.Second)
		p.own.changeRules(byConnection)
		p.expectMode(p.conn, p.backend, true)

		// Forged identity metadata is replaced, and each change of the caller's roles reaches the backend.
		for _, roles := range []string{"app", "app,ops", "app"} {
			p.far.assignRoles(p.own.ID(), strings.Split(roles, ",")...)
			var head, trailer metadata.MD
			forged := metadata.AppendToOutgoingContext(p.t.Context(), "g2g-peer-id", "forged", "g2g_peer_roles", "admin")
			_, err := ask(forged, p.conn, say, "hello", grpc.Header(&head), grpc.Trailer(&trailer))
			md := p.backend.last()
			got := slices.Concat(md["g2g-peer-id"], md["g2g-peer-mode"], md["g2g-peer-roles"], md["g2g_peer_roles"], head["g2g-peer-id"], trailer["g2g-peer-name"])
			if err != nil || !slices.Equal(got, []string{p.own.ID().String(), "server", roles, p.far.ID().String()}) {
				t.Errorf("got identity metadata %q, %v; want the caller's ID, mode and roles %q, and the provider's ID",
					got, err, roles)
			}
		}

		// Three calls that fail do not disturb a stream on the same connection.
		stream := p.chat(p.conn)
		_, err := grpc_health_v1.NewHealthClient(p.conn).Check(p.t.Context(), &grpc_health_v1.HealthCheckRequest{})
		p.expectCode("another service", err, codes.Unimplemented)
		_, err = ask(metadata.AppendToOutgoingContext(p.t.Context(), "large", strings.Repeat("x", 40<<10)), p.conn, say, strings.Repeat("x", 1<<20))
		p.expectCode("large headers", err, codes.ResourceExhausted)
		_, err = ask(p.t.Context(), p.conn, say, "fail")
		p.expectCode("an error", err, codes.FailedPrecondition)
		p.expectCode("a stream beside them", stream.ping(), codes.OK)
		for _, a := range []*testNode{p.own, p.far} {
			if s := a.serviceStats(); s.Calls != 8 || errorKinds(s) != 3 || s.Running != 1 || slices.Max(s.Latency[:]) != 0 {
				t.Errorf("%s: got stats %+v, want 8 calls, 3 kinds of error, 1 running and none timed", a.name, s)
			}
		}

		// A Go client still makes single calls, and the route cannot be dialed as a TCP service.
		program := p.own.newClient(backendName)
		p.expectMode(program, p.backend, false)
		_ = program.Close()
		p.own.expectDial("n0:"+backendName, node.ErrUnreachable, "carries gRPC, not TCP")

		// The loss of a required role closes the connection.
		p.far.changeRules(func(r *config.Rule) { r.Allow = node.Allow("role:app") })
		p.expectCode("with the role", stream.ping(), codes.OK)
		p.far.assignRoles(p.own.ID())
		p.advance(time.Second)
		p.expectCode("without it", stream.ping(), codes.Unavailable)
		p.expectCall(p.conn, codes.PermissionDenied)
	})
}

// A forward carries whole connections only while both it and the provider's route are configured to. Otherwise it falls
// back to single calls. A change of the mode does not end open streams.
func TestConnectionModeFallsBackAndReturns(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.own.changeRules(byConnection)
		p.expectMode(p.conn, p.backend, false)
		if got := p.own.adminSnapshot().Forwards[0].Fallback; !strings.Contains(got, "provider n0") {
			t.Errorf("fallback reason: got %q, want one that names provider n0", got)
		}
		ctx := metadata.AppendToOutgoingContext(p.t.Context(), "g2g-connection", "true")
		_, err := ask(ctx, p.own.dialPeer("n0"), "/"+backendName+"/g2g.Tunnel", "")
		p.expectCode("a connection to a route that has not opted in", err, codes.Unimplemented)

		p.far.changeRules(byConnection)
		p.advance(15 * time.Second)
		p.expectMode(p.conn, p.backend, true)

		stream := p.chat(p.conn)
		testutil.NoError(t, stream.ping())
		p.own.changeRules(func(r *config.Rule) { r.Balance = "" })
		p.advance(time.Second)
		p.expectMode(p.conn, p.backend, false)
		p.expectCode("a stream from before the change", stream.ping(), codes.OK)
	})
}

// Each of these events moves a busy client to another connection, and fails no call.
func TestConnectionModeDrains(t *testing.T) {
	testenv.Medium(t)
	for name, event := range map[string]func(own, provider *testNode, b *backend){
		"the provider stops":   func(_, provider *testNode, _ *backend) { provider.stop() },
		"its backend stops":    func(_, _ *testNode, b *backend) { b.server.GracefulStop() },
		"it becomes unhealthy": func(_, _ *testNode, b *backend) { b.health.Shutdown() },
		"its route is removed": func(_, provider *testNode, _ *backend) { provider.cfg.Routes = nil; provider.reload(provider.cfg) },
		"its route changes": func(_, provider *testNode, _ *backend) {
			provider.changeRules(func(r *config.Rule) { r.Balance = "" })
		},
		"the forward changes": func(own, _ *testNode, _ *backend) { own.changeRules(func(r *config.Rule) { r.Wait = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			var nodes [3]*testNode // the two providers, and then the forward's node
			twoProviders(t, func(i int, b *backend, a *testNode) {
				nodes[i] = a
				if b == nil {
					byConnection(&a.cfg.Forwards[0])
					return
				}
				// Restart the backend with a health service.
				b.close()
				b.health = health.NewServer()
				b.open(a.nw, b.at)
				byConnection(&a.cfg.Routes[0])
			}, func(nw *testNetwork, backends []*backend, own *testNode, conn *grpc.ClientConn) {
				nw.expectCall(conn, codes.OK)

				// Find the provider that carries the client's connection.
				inUse := slices.IndexFunc(backends, func(b *backend) bool { return len(b.all()) > 0 })
				nw.expectMode(conn, backends[inUse], true)
				var calls callLoad
				var moved atomic.Bool
				go func() { moved.Store(conn.WaitForStateChange(nw.t.Context(), connectivity.Ready)) }()
				byID := map[string]*backend{nodes[0].ID().String(): backends[0], nodes[1].ID().String(): backends[1]}

				// The event happens during a burst of calls, which four seconds of slower calls follow.
				calls.run(nw, conn, 50)
				calls.all.Go(func() { event(own, nodes[inUse], backends[inUse]) })
				calls.run(nw, conn, 150)
				for range 40 {
					calls.run(nw, conn, 1)
					nw.advance(100 * time.Millisecond)
				}
				if moved := moved.Load(); calls.check(t, "", byID) > 0 || !moved {
					t.Errorf("want no failed calls and a new connection; the client reconnected: %t", moved)
				}
				if stats := own.serviceStats(); errorKinds(stats) > 0 {
					t.Errorf("got stats %+v, want no errors", stats)
				}
				if nodes[inUse].Node == nil {
					nodes[inUse].start()
				}
			})
		})
	}
}

// A forward still serves a call that comes a second after its node begins to stop. The node then stops once the client has
// been idle for about 5 s, although the client's connection is still open.
func TestConnectionModeWhenTheForwardStops(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.far.changeRules(byConnection)
		p.advance(3 * time.Second)
		p.own.changeRules(byConnection)
		p.expectMode(p.conn, p.backend, true)
		began := time.Now()
		stopped := make(chan error)
		go func() { stopped <- p.own.Close() }()
		p.advance(time.Second)
		p.expectMode(p.conn, p.backend, true)
		if err := <-stopped; err != nil || time.Since(began) < 6*time.Second || time.Since(began) > 7*time.Second {
			t.Errorf("Close returned %v after %s, want nil after 6 to 7s", err, time.Since(began))
		}
	})
}

// errorKinds returns the number of status codes with which calls have failed.
func errorKinds(s inflight.Stats) int {
	return len(lists.Filter(s.Errors[codes.Canceled:], func(calls uint64) bool { return calls > 0 }))
}
