package node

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

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

func byConnection(p *config.Passage) { p.Balance = config.BalanceConnection }

// expectMode makes a call, and checks whether it went through a whole connection. Only then does the backend
// see no user agent.
func (nw *testNetwork) expectMode(conn *grpc.ClientConn, b *backend, whole bool) {
	nw.t.Helper()
	nw.expectCall(conn, codes.OK)
	if md := b.last(); (md.Get("user-agent") == nil) != whole {
		nw.t.Errorf("want a whole connection: %t; the backend got %v", whole, md)
	}
}

func TestConnectionModeKeepsIdentityAndHidesServices(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		p.far.changeRules(byConnection)
		p.advance(3 * time.Second)
		p.own.changeRules(byConnection)
		p.expectMode(p.conn, p.backend, true)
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

		open := p.chat(p.conn)
		_, err := grpc_health_v1.NewHealthClient(p.conn).Check(p.t.Context(), &grpc_health_v1.HealthCheckRequest{})
		p.expectCode("another service", err, codes.Unimplemented)
		_, err = ask(metadata.AppendToOutgoingContext(p.t.Context(), "large", strings.Repeat("x", 40<<10)), p.conn, say, strings.Repeat("x", 1<<20))
		p.expectCode("large headers", err, codes.ResourceExhausted)
		_, err = ask(p.t.Context(), p.conn, say, "fail")
		p.expectCode("an error", err, codes.FailedPrecondition)
		p.expectCode("a stream beside them", open.ping(), codes.OK)
		for _, a := range []*testNode{p.own, p.far} {
			if s := a.serviceStats(); s.Calls != 8 || len(s.Errors) != 3 || s.Running != 1 || s.Timed != 0 {
				t.Errorf("%s: got stats %+v, want 8 calls, 3 kinds of error, 1 running and none timed", a.name, s)
			}
		}

		program := p.own.newClient(backendName)
		p.expectMode(program, p.backend, false)
		_ = program.Close()
		p.own.expectDial("n0:"+backendName, ErrUnreachable, "carries gRPC, not TCP")

		p.far.changeRules(func(r *config.Passage) { r.Allow = Allow("role:app") })
		p.expectCode("with the role", open.ping(), codes.OK)
		p.far.assignRoles(p.own.ID())
		p.advance(time.Second)
		p.expectCode("without it", open.ping(), codes.Unavailable)
		p.expectCall(p.conn, codes.PermissionDenied)
	})
}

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

		open := p.chat(p.conn)
		testutil.NoError(t, open.ping())
		p.own.changeRules(func(r *config.Passage) { r.Balance = "" })
		p.advance(time.Second)
		p.expectMode(p.conn, p.backend, false)
		p.expectCode("a stream from before the change", open.ping(), codes.OK)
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
			provider.changeRules(func(r *config.Passage) { r.Balance = "" })
		},
		"the forward changes": func(own, _ *testNode, _ *backend) { own.changeRules(func(r *config.Passage) { r.Wait = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			var actors [3]*testNode
			twoProviders(t, func(i int, b *backend, a *testNode) {
				actors[i] = a
				if b == nil {
					byConnection(&a.cfg.Forwards[0])
					return
				}
				b.close()
				b.health = health.NewServer()
				b.open(a.nw, b.at)
				byConnection(&a.cfg.Routes[0])
			}, func(nw *testNetwork, backends []*backend, own *testNode, conn *grpc.ClientConn) {
				nw.expectCall(conn, codes.OK)
				i := slices.IndexFunc(backends, func(b *backend) bool { return len(b.all()) > 0 })
				nw.expectMode(conn, backends[i], true)
				var s callLoad
				var moved atomic.Bool
				go func() { moved.Store(conn.WaitForStateChange(nw.t.Context(), connectivity.Ready)) }()
				byID := map[string]*backend{actors[0].ID().String(): backends[0], actors[1].ID().String(): backends[1]}
				s.run(nw, conn, 50)
				s.all.Go(func() { event(own, actors[i], backends[i]) })
				s.run(nw, conn, 150)
				for range 40 {
					s.run(nw, conn, 1)
					nw.advance(100 * time.Millisecond)
				}
				if moved := moved.Load(); s.check(t, "", byID) > 0 || !moved {
					t.Errorf("want no failed calls and a new connection; the client reconnected: %t", moved)
				}
				if s := own.serviceStats(); len(s.Errors) > 0 {
					t.Errorf("got stats %+v, want no errors", s)
				}
				if actors[i].Node == nil {
					actors[i].start()
				}
			})
		})
	}
}

// A stopping forward serves its client as long as it is busy, and does not wait for an idle connection.
func TestConnectionModeWhenTheForwardStops(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.far.changeRules(byConnection)
		p.advance(3 * time.Second)
		p.own.changeRules(byConnection)
		p.expectMode(p.conn, p.backend, true)
		began, stopped := time.Now(), make(chan error)
		go func() { stopped <- p.own.Close() }()
		p.advance(time.Second)
		p.expectMode(p.conn, p.backend, true)
		if err := <-stopped; err != nil || time.Since(began) < 6*time.Second || time.Since(began) > 7*time.Second {
			t.Errorf("Close returned %v after %s, want nil after 6 to 7s", err, time.Since(began))
		}
	})
}
