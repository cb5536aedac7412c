package integration

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpchealth "google.golang.org/grpc/health"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// setDrain drains all routes of a node that has no forwards, or undoes that.
func (tn *testNode) setDrain(drain bool) {
	tn.nw.t.Helper()
	tn.changeRules(func(p *config.Rule) { p.Drain = drain })
}

// A draining route refuses new calls even if it is the last provider, and keeps the open ones for longer than
// stop.timeout. It stays drained across a restart, and causes no finding.
func TestDrainingRouteFinishesItsCallsAndRefusesNewOnes(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		runApplication(t, mode, &backend{}, func(p *proxyFixture) {
			expectRefusal := func() {
				t.Helper()
				p.waitFor(5*time.Second, "the route is withdrawn", func() bool { return len(p.own.Serving(shop)) == 0 })
				program := p.own.newClient(config.ProtocolGRPCApp + "/" + shop)
				defer program.Close()
				for _, conn := range []*grpc.ClientConn{p.conn, program} {
					_, err := ask(context.Background(), conn, say, "hello")
					p.expectCode("a call to the draining route", err, codes.Unavailable)
					expectErrorContains(t, err, "route shop-prod is draining")
				}
			}
			stream := p.chat(p.conn)
			p.expectCode("a stream", stream.ping(), codes.OK)
			p.far.setDrain(true)
			expectRefusal()
			p.own.expectChecks(shop, health.CauseBackend)

			p.advance(p.far.cfg.Stop.Timeout + 10*time.Second)
			p.expectCode("a stream that outlasts stop.timeout", stream.ping(), codes.OK)
			if route := p.far.adminSnapshot().Routes[0]; !route.Drain || route.Running != 1 {
				t.Errorf("got the route %+v, want it draining with one call", route)
			}
			if findings, ready := p.far.diagnosis(); len(findings) > 0 || !ready {
				t.Errorf("got the findings %v and readiness %t, want none and true", findings, ready)
			}
			stream.finish()
			p.waitFor(5*time.Second, "no call is left", func() bool { return p.far.adminSnapshot().Routes[0].Running == 0 })

			p.far.stop()
			p.far.start()
			p.waitForAlivePeers(time.Minute, []*testNode{p.own, p.far}, 1)
			p.settle()
			expectRefusal()
			if got := p.backend.all(); len(got) != 1 {
				t.Errorf("the backend got %q, want only the stream", got)
			}

			p.far.setDrain(false)
			p.expectCall(p.conn, codes.OK)
			p.waitFor(5*time.Second, "the route is back", func() bool { return len(p.own.Serving(shop)) == 1 })
		})
	})
}

// Draining and restarting one replica after another fails no call, and runs none twice.
func TestRollingDrainFailsNoCall(t *testing.T) {
	testenv.Medium(t)
	inBothModes(t, func(t *testing.T, mode string) {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			caller := nw.startFounder(withForward(shop, config.ProtocolGRPCApp), withBalance(mode))
			var replicas []*testNode
			var backends []*backend
			for i := range 3 {
				b := nw.backend()
				nw.t.Cleanup(b.close)
				backends = append(backends, b)
				replicas = append(replicas, nw.joinServer(i+1, caller, withRoute(shop, config.ProtocolGRPCApp, b.at), withBalance(mode)))
			}
			nw.waitFor(20*time.Second, "the caller knows all replicas", func() bool { return len(caller.Serving(shop)) == 3 })

			ctx, stopLoad := context.WithCancel(context.Background())
			defer stopLoad()
			var workers sync.WaitGroup
			made := make([]int, 6)
			for worker := range made {
				workers.Go(func() {
					conn := nw.dialForward(caller.Info().Forwards[0])
					defer conn.Close()
					random := rand.New(rand.NewPCG(1, uint64(worker)))
					for ; ctx.Err() == nil; made[worker]++ {
						request := []string{"hello", "think"}[random.IntN(2)]
						_, err := ask(context.Background(), conn, say, request)
						nw.expectCode(fmt.Sprintf("call %d of worker %d", made[worker], worker), err, codes.OK)
						nw.advance(time.Duration(random.IntN(50)) * time.Millisecond)
					}
				})
			}
			for i, replica := range replicas {
				nw.advance(time.Second)
				replica.setDrain(true)
				nw.advance(2 * time.Second) // as the command does
				nw.waitFor(5*time.Second, "no call is left", func() bool { return replica.serviceStats().Running == 0 })
				backends[i].close()
				nw.advance(time.Duration(2*i) * time.Second) // the later backends fail their health checks
				backends[i].open(nw, backends[i].at)
				replica.setDrain(false)
			}
			stopLoad()
			workers.Wait()
			surplus := 0
			for _, b := range backends {
				surplus += len(b.all())
			}
			for _, n := range made {
				surplus -= n
			}
			if surplus != 0 {
				t.Errorf("the backends got %d more calls than the workers made", surplus)
			}
		})
	})
}

// A TCP session outlasts stop.timeout on a draining route, while new connections are refused.
func TestDrainingRouteKeepsItsSessions(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		// The node calls its own route, which must be withdrawn from its own forward too.
		tn := nw.startFounder(withRoute("db", config.ProtocolTCP, b.at), withForward("db", config.ProtocolTCP), func(tn *testNode) {
			tn.cfg.Forwards[0].Local = true
		})
		open, late := nw.dialForward(tn.Info().Forwards[0]), nw.dialForward(tn.Info().Forwards[0])
		defer open.Close()
		defer late.Close()
		nw.expectCall(open, codes.OK)
		tn.changeRules(func(p *config.Rule) { p.Drain = !p.Local })
		nw.expectCall(late, codes.Unavailable)
		nw.advance(tn.cfg.Stop.Timeout + 10*time.Second)
		nw.expectCall(open, codes.OK)
		if snapshot := tn.adminSnapshot(); snapshot.Routes[0].Running != 1 || snapshot.Forwards[0].Providers != 0 {
			t.Errorf("got %+v and %+v, want one session and no provider", snapshot.Routes[0], snapshot.Forwards[0])
		}
	})
}

// Until its callers have had time to learn of the drain, a route accepts the calls that they may be unable to repeat: those to
// a method that streams requests, or that it has not seen. It refuses all others at once.
func TestDrainSparesUploadsAtFirst(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		direct := p.own.dialPeer("n0")
		upload := func(conn grpc.ClientConnInterface) error {
			stream := p.chat(conn)
			defer stream.finish()
			return cmp.Or(stream.ping(), stream.ping())
		}
		p.expectCall(direct, codes.OK)
		p.far.setDrain(true)
		p.expectCall(direct, codes.Unavailable)
		p.expectCode("the first upload", upload(direct), codes.OK)
		p.expectCode("another upload", upload(direct), codes.OK)
		p.expectCode("an upload that has no other provider", upload(p.conn), codes.Unavailable)

		p.advance(time.Second)
		p.far.reload(p.far.cfg) // does not start the time again
		p.advance(time.Second)
		p.expectCode("an upload after 2s", upload(direct), codes.Unavailable)
	})
}

// Undoing a drain does not advertise a backend that has failed meanwhile, however recently its health has changed.
func TestUndoneDrainKeepsADeadBackendWithdrawn(t *testing.T) {
	runProxyTo(t, &backend{health: grpchealth.NewServer()}, func(p *proxyFixture) {
		p.far.setDrain(true)
		for _, state := range []string{"unhealthy", "healthy", "unhealthy"} {
			p.backend.health.Resume()
			if state == "unhealthy" {
				p.backend.health.Shutdown()
			}
			p.waitFor(5*time.Second, "the backend is "+state, func() bool { return string(p.far.adminSnapshot().Routes[0].Health) == state })
		}
		p.far.setDrain(false)
		p.advance(time.Second)
		if len(p.own.Serving(backendName)) > 0 {
			t.Error("the route is advertised, although its backend is unhealthy")
		}
	})
}

// A call ends on its provider once gRPC has queued the response. A stopping node must still deliver that response, and
// must not wait any longer than that takes.
func TestStopDeliversQueuedResponses(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		link := rate.NewLimiter(200_000, packetSize)
		provider := nw.startFounder(routing(b))
		caller := nw.joinServer(1, provider, func(tn *testNode) { tn.behind(link) }, forwarding)
		nw.waitFor(10*time.Second, "the caller knows the provider", func() bool { return len(caller.Serving(backendName)) == 1 })
		conn := nw.dialForward(caller.Info().Forwards[0])
		defer conn.Close()

		ended := make(chan error, 1)
		go func() {
			_, err := ask(context.Background(), conn, say, strings.Repeat("x", 2_000_000)) // the response takes 10 s
			ended <- err
		}()
		nw.waitFor(10*time.Second, "the call has ended on the provider", func() bool {
			return len(b.all()) == 1 && provider.serviceStats().Running == 0
		})
		began := time.Now()
		provider.stop()
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("the provider stopped after %s, want about 10s", took)
		}
		nw.expectCode("the call", <-ended, codes.OK)
	})
}

// Close reports no error if a caller vanishes without confirming a response.
func TestStopGivesUpOnUnconfirmedResponses(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		b := n.backend()
		defer b.close()
		caller := n.public[0]
		provider := n.joinServer(1, caller, routing(b))
		n.waitFor(10*time.Second, "the caller knows the provider", func() bool { return len(caller.Serving(backendName)) == 1 })
		_, err := ask(context.Background(), caller.dialPeer("n1"), say, strings.Repeat("x", 256<<10))
		n.expectCode("the call", err, codes.OK)

		n.frozen[caller].Store(true)
		began := time.Now()
		if err := provider.Close(); err != nil {
			t.Errorf("Close: got %v, want no error", err)
		}
		if took, limit := time.Since(began), provider.cfg.Stop.Timeout+3*time.Second; took > limit {
			t.Errorf("the provider stopped after %s, want at most %s", took, limit)
		}
	})
}

// Even a small response has not arrived while the network is down, so a stopping node waits for the outage to end.
func TestStopDeliversResponsesAfterAnOutage(t *testing.T) {
	runOutage(t, func(n *outageNetwork) {
		const outage = 12 * time.Second
		conn := n.clients(n.caller)["gRPC forward"]
		ended := make(chan error, 1)
		go func() { ended <- callEcho(conn, time.Second) }()
		n.advance(time.Second / 2)
		n.cut(outage, n.provider)
		n.advance(time.Second) // the handler returns

		n.provider.stop()
		select {
		case err := <-ended:
			n.expectCode("the call", err, codes.OK)
		default:
			t.Error("the provider stopped before its response had arrived")
		}
	})
}
