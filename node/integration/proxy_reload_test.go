package integration

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	findings "github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// Reloads add and remove a route and a forward. Adding a node's first route replaces the gRPC server of its gossip port,
// which must neither fail a call in flight nor make the peer suspect the node. A removed rule drains its streams for
// stop.timeout.
func TestRulesAreAddedAndRemovedByReload(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		provider := nw.startFounder(withEcho)
		caller := nw.joinServer(1, provider, local)
		nw.waitForAlivePeers(10*time.Second, []*testNode{provider, caller}, 1)
		slowCall := make(chan error, 1)
		program := caller.dialPeer("n0")
		go func() { slowCall <- callEcho(program, 3*time.Second) }()
		nw.advance(time.Second)

		routing(b)(provider)
		provider.reload(provider.cfg)
		forwarding(caller)
		caller.reload(caller.cfg)
		nw.waitFor(2*time.Second, "the route is known", func() bool { return len(caller.Serving(backendName)) == 1 })
		forwardAddress := caller.Info().Forwards[0]
		conn := nw.dialForward(forwardAddress)
		nw.expectCall(conn, codes.OK)
		nw.expectCode("a call across the change of servers", errors.Join(<-slowCall, callEcho(program, 0)), codes.OK)

		// Remove the route, and then the forward.
		for _, a := range []*testNode{provider, caller} {
			stream := nw.chat(conn)
			nw.expectCode("before", stream.ping(), codes.OK)
			cfg := a.cfg
			cfg.Routes, cfg.Forwards = nil, nil
			a.reload(cfg)
			nw.advance(cfg.Stop.Timeout - time.Second)
			nw.expectCall(conn, codes.Unavailable)
			nw.expectCode("while the rule drains", stream.ping(), codes.OK)
			nw.advance(2 * time.Second)
			nw.expectCode("afterward", stream.ping(), codes.Unavailable)
			provider.reload(provider.cfg) // restores the route for the second round
			nw.advance(5 * time.Second)
		}
		if _, err := nw.net.Host("127.0.0.1").Dial(context.Background(), forwardAddress); err == nil {
			t.Error("the port of the removed forward is open")
		}
		if got := slices.Concat(caller.eventDetails(gossip.KindLate), caller.eventDetails(gossip.KindDead), caller.eventDetails(gossip.KindUnreached)); len(got) > 0 {
			t.Errorf("the peer was suspected: %q", got)
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, provider})
		b.close()
	})
}

// A reload fails because the port of one new forward is in use. The old forward keeps working, the new route is not
// advertised, and the port that was already opened for the other new forward is closed again.
func TestFailedReloadKeepsAllRules(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		var bound []net.Listener
		bind := p.own.bind
		p.own.bind = func(address string) (net.Listener, error) {
			l, err := bind(address)
			bound = append(bound, l)
			return l, err
		}
		cfg := p.own.cfg
		cfg.Routes = []config.Rule{{Service: "a.B", Address: "127.0.0.1:9", Allow: config.Allow("*")}}
		cfg.Forwards = []config.Rule{{Service: "a.C", Address: "127.0.0.1:0", Allow: config.Allow("*")}, {Service: "a.D", Address: p.backend.at, Allow: config.Allow("*")}}
		if err := p.own.Reload(context.Background(), cfg); err == nil || !strings.Contains(err.Error(), "forward a.D") {
			t.Fatalf("Reload: got %v, want an error about forward a.D", err)
		}
		p.advance(5 * time.Second)
		p.expectCall(p.conn, codes.OK)
		if _, err := bound[0].Accept(); !errors.Is(err, net.ErrClosed) || len(p.far.Serving("a.B")) > 0 || len(p.own.Info().Forwards) != 1 {
			t.Errorf("part of the failed reload remains; Accept on its listener returned %v", err)
		}
	})
}

// A stream to a replaced backend keeps running while it drains, but ends when the new route's allow list excludes its
// caller.
func TestDrainingRouteFollowsTheNewAllowList(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		newBackend := p.testNetwork.backend()
		defer newBackend.close()
		stream := p.chat(p.conn)
		p.expectCode("before", stream.ping(), codes.OK)
		p.far.changeRules(func(r *config.Rule) { r.Address = newBackend.at })
		p.expectCall(p.conn, codes.OK)
		p.expectCode("while it drains", stream.ping(), codes.OK)
		p.far.allow() // nobody
		p.expectCode("once excluded", stream.ping(), codes.PermissionDenied)
		if got := newBackend.all(); len(got) != 1 {
			t.Errorf("the new backend got %q, want one call", got)
		}
	})
}

// forwardHealth returns the status that the forward's health service reports for service.
func (p *proxyFixture) forwardHealth(service string) grpc_health_v1.HealthCheckResponse_ServingStatus {
	p.t.Helper()
	reply, err := grpc_health_v1.NewHealthClient(p.conn).Check(p.t.Context(), &grpc_health_v1.HealthCheckRequest{Service: service})
	if err != nil {
		p.t.Fatal(err)
	}
	return reply.GetStatus()
}

const serving, notServing = grpc_health_v1.HealthCheckResponse_SERVING, grpc_health_v1.HealthCheckResponse_NOT_SERVING

// A route is withdrawn while its backend reports itself unhealthy, and the forward's health service reports the same
// status. A flapping backend causes few member records, and a route without health checks ignores the status.
func TestUnhealthyBackendIsWithdrawn(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		for _, name := range []string{"", backendName} { // the server's status counts until the service has its own
			if got := p.forwardHealth(name); got != serving {
				t.Errorf("the forward reports %s, want SERVING", got)
			}
			p.backend.health.SetServingStatus(name, notServing)
			p.waitFor(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(backendName)) == 0 })
			p.far.awaitFindings(time.Second, findings.Backend)
			before := len(p.backend.all())
			p.expectCall(p.conn, codes.Unavailable)
			p.expectCall(p.own.dialPeer("n0"), codes.Unavailable)
			if got := p.forwardHealth(name); got != notServing || len(p.backend.all()) != before {
				t.Errorf("the forward reports %s, and the backend got %q; want NOT_SERVING and no new calls", got, p.backend.all())
			}
			p.backend.health.SetServingStatus(name, serving)
			p.waitFor(3*time.Second, "the route is back", func() bool { return len(p.own.Serving(backendName)) == 1 })
			p.advance(time.Second)
			p.expectCall(p.conn, codes.OK)
		}

		// The backend's status flips every 4 s for a minute, and ends as NOT_SERVING.
		records := map[uint64]bool{}
		for i := range 15 {
			p.backend.health.SetServingStatus(backendName, []grpc_health_v1.HealthCheckResponse_ServingStatus{notServing, serving}[i%2])
			for range 8 {
				p.advance(time.Second / 2)
				records[p.far.parts.Self.MemberRecord().Sequence] = true
			}
		}
		if len(records) < 3 || len(records) > 13 {
			t.Errorf("a flapping backend caused %d member records in a minute, want 3 to 13", len(records))
		}
		p.far.changeRules(func(r *config.Rule) { r.NoHealthCheck = true })
		p.advance(20 * time.Second)
		p.expectCall(p.conn, codes.OK)
	})
}

// A health watch on a forward follows the status of the backend.
func TestForwardReportsHealthToWatchers(t *testing.T) {
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
		defer cancel()
		watch, err := grpc_health_v1.NewHealthClient(p.conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{Service: backendName})
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []grpc_health_v1.HealthCheckResponse_ServingStatus{serving, notServing, serving} {
			p.backend.health.SetServingStatus(backendName, want)
			if reply, err := watch.Recv(); reply.GetStatus() != want {
				t.Errorf("got %v, %v; want %s", reply, err, want)
			}
		}
	})
}

// With wait = true, a large call that starts while the backend is down succeeds when it returns. A call whose deadline
// passes first never reaches the backend.
func TestWaitingForwardSurvivesABackendRestart(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.own.changeRules(func(r *config.Rule) { r.Wait = true })
		for i, downtime := range []time.Duration{time.Second, 20 * time.Second} {
			p.backend.close()
			p.advance(100 * time.Millisecond)
			answered := make(chan error, 1)
			go func() {
				_, err := ask(context.Background(), p.conn, say, strings.Repeat("x", 1<<20))
				answered <- err
			}()
			short, cancel := context.WithTimeout(context.Background(), downtime)
			_, err := ask(short, p.conn, say, "impatient")
			cancel()
			p.expectCode("a call with a short deadline", err, codes.DeadlineExceeded)
			p.backend.open(p.testNetwork, p.backend.at)
			p.expectCode("a call that waits", <-answered, codes.OK)
			if got := len(p.backend.all()); got != i+1 {
				t.Errorf("the backend got %d calls, want %d", got, i+1)
			}
		}
	})
}

// Two forwards share a port: one for the application's service, and one for the health service. Health checks on that port
// go to the provider of the application's service, never to an unrelated provider of the health service.
func TestServicesShareAPort(t *testing.T) {
	const healthName = "grpc.health.v1.Health"
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		unrelated := &backend{health: health.NewServer()}
		unrelated.open(p.testNetwork, "127.0.0.1:0")
		defer unrelated.close()
		other := p.joinServer(2, p.far, func(tn *testNode) {
			tn.cfg.Routes = []config.Rule{{Service: healthName, Address: unrelated.at, Allow: config.Allow("*")}}
		})
		defer other.stop()
		p.far.cfg.Routes = append(p.far.cfg.Routes, config.Rule{Service: healthName, Address: p.backend.at, Allow: config.Allow("*")})
		p.far.reload(p.far.cfg)
		p.backend.health.SetServingStatus("only.Here", grpc_health_v1.HealthCheckResponse_SERVING)

		// Find a free port for both forwards.
		free, err := p.net.Host("127.0.0.1").Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		at := free.Addr().String()
		_ = free.Close()
		p.own.cfg.Forwards = []config.Rule{{Service: backendName, Address: at, Allow: config.Allow("*")}, {Service: healthName, Address: at, Allow: config.Allow("*")}}
		p.own.reload(p.own.cfg)
		p.waitFor(10*time.Second, "both health services are known", func() bool { return len(p.own.Serving(healthName)) == 2 })
		defer func(old *grpc.ClientConn) { _ = old.Close() }(p.conn)
		p.conn = p.dialForward(at)
		for range 20 {
			p.expectCall(p.conn, codes.OK)
			p.forwardHealth("only.Here") // fails the test at the unrelated backend, which does not know this name
		}
	})
}

// On a port that leads to two servers, a health check reports the status of the service that it names, although each
// server knows only its own. Reflection fails, and says why.
func TestTwoServersShareAPort(t *testing.T) {
	const healthName, reflectionName, bankName = "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "bank.Api"
	rules := func(address string, services ...string) (all []config.Rule) {
		for _, service := range append(services, healthName, reflectionName) {
			all = append(all, config.Rule{Service: service, Address: address, Allow: config.Allow("*")})
		}
		return all
	}
	runProxyTo(t, &backend{health: health.NewServer()}, func(p *proxyFixture) {
		bank := &backend{health: health.NewServer()}
		bank.open(p.testNetwork, "127.0.0.1:0")
		defer bank.close()
		bank.health.SetServingStatus(bankName, serving)
		p.backend.health.SetServingStatus(backendName, serving)
		other := p.joinServer(2, p.far, func(tn *testNode) { tn.cfg.Routes = rules(bank.at, bankName) })
		defer other.stop()
		p.far.cfg.Routes = rules(p.backend.at, backendName)
		p.far.reload(p.far.cfg)

		const at = "127.0.0.1:9100" // in the virtual network
		p.own.cfg.Forwards = rules(at, backendName, bankName)
		p.own.reload(p.own.cfg)
		p.waitFor(10*time.Second, "both servers are known", func() bool { return len(p.own.Serving(healthName)) == 2 })
		defer p.conn.Close()
		p.conn = p.dialForward(at)

		expectHealth := func(service string, want grpc_health_v1.HealthCheckResponse_ServingStatus) {
			t.Helper()
			for range 10 {
				if got := p.forwardHealth(service); got != want {
					t.Fatalf("health of %q: got %s, want %s", service, got, want)
				}
			}
		}
		for _, service := range []string{backendName, bankName, ""} {
			expectHealth(service, serving)
		}
		bank.health.SetServingStatus(bankName, notServing)
		p.waitFor(15*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(bankName)) == 0 })
		expectHealth(backendName, serving)
		expectHealth(bankName, notServing)
		expectHealth("", notServing)

		_, err := ask(p.t.Context(), p.conn, "/"+reflectionName+"/ServerReflectionInfo", "")
		p.expectCode("reflection", err, codes.Unavailable)
		expectContains(t, "the error of reflection", err.Error(), "give each server its own port")
		if got := p.own.parts.Services.Forwards.Check(p.t.Context(), config.Rule{Service: reflectionName, Address: at, Allow: config.Allow("*")})[0]; got.Reason != reason.SplitPort {
			t.Errorf("the check of reflection: got %+v, want the reason split_port", got)
		}
	})
}
