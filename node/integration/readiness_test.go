package integration

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	pathhealth "github.com/g2g-net/g2g/proto/health"
)

// A checkedEcho is a program that serves test.Echo and has a health server.
type checkedEcho struct {
	*health.Server
	calls  atomic.Int64  // that have reached the handler of test.Echo
	checks atomic.Int64  // calls of Check
	hang   chan struct{} // if not nil, Check waits for it and ignores its context
}

func newCheckedEcho(initial healthpb.HealthCheckResponse_ServingStatus) *checkedEcho {
	p := &checkedEcho{Server: health.NewServer()}
	p.SetServingStatus("test.Echo", initial)
	return p
}

func (p *checkedEcho) Check(ctx context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	p.checks.Add(1)
	if p.hang != nil {
		<-p.hang
	}
	return p.Server.Check(ctx, r)
}

func (p *checkedEcho) register(r grpc.ServiceRegistrar) {
	echo := &echoService{onDelay: func(time.Duration) { p.calls.Add(1) }}
	echo.register(r)
	healthpb.RegisterHealthServer(r, p)
	reflection.RegisterV1(r.(reflection.GRPCServer))
}

// serve configures a node to run the program.
func (p *checkedEcho) serve(tn *testNode) { tn.services = p.register }

// withEchoForward configures a node to forward test.Echo.
func withEchoForward(tn *testNode) {
	local(tn)
	tn.cfg.Forwards = []config.Rule{{Service: "test.Echo", Address: "127.0.0.1:0", Allow: node.Allow("*")}}
}

// awaitProviders waits until the node lists the given number of available providers of a service.
func (tn *testNode) awaitProviders(service string, want int) {
	tn.nw.t.Helper()
	tn.nw.waitFor(20*time.Second, "the number of providers is as expected", func() bool { return len(tn.Serving(service)) == want })
}

// callEchoFor makes a unary call and a stream on conn every 20 ms, for the given time. All must succeed.
func (nw *testNetwork) callEchoFor(d time.Duration, conn grpc.ClientConnInterface) {
	nw.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); nw.advance(20 * time.Millisecond) {
		testutil.NoError(nw.t, callEcho(conn, 0))

		ctx, cancel := context.WithCancel(nw.t.Context())
		stream := testutil.Must(conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, echoStream))
		testutil.NoError(nw.t, stream.SendMsg(new(durationpb.Duration)))
		testutil.NoError(nw.t, stream.RecvMsg(new(durationpb.Duration)))
		cancel()
	}
}

// A service that reports NOT_SERVING gets no new call while another provider is ready, and no call fails.
func TestNotServingGetsNoNewCall(t *testing.T) {
	for name, connect := range map[string]func(*testNode) *grpc.ClientConn{
		"client":  func(tn *testNode) *grpc.ClientConn { return tn.newClient("test.Echo") },
		"forward": func(tn *testNode) *grpc.ClientConn { return tn.nw.dialForward(tn.Info().Forwards[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				a, b := newCheckedEcho(serving), newCheckedEcho(serving)
				caller := nw.startFounder(withEchoForward)
				nw.joinServer(1, caller, a.serve)
				second := nw.joinServer(2, caller, b.serve)
				caller.awaitProviders("test.Echo", 2)
				conn := connect(caller)
				defer conn.Close()
				nw.callEchoFor(200*time.Millisecond, conn)

				expectNoCalls := func(p *checkedEcho, when string) {
					before := p.calls.Load()
					nw.callEchoFor(2*time.Second, conn)
					if got := p.calls.Load() - before; got > 0 {
						nw.t.Errorf("%s: the handler got %d calls, want none", when, got)
					}
				}
				a.SetServingStatus("test.Echo", notServing)
				expectNoCalls(a, "after NOT_SERVING")
				caller.awaitProviders("test.Echo", 1)
				a.Resume()
				caller.awaitProviders("test.Echo", 2)

				b.Shutdown()
				expectNoCalls(b, "after Shutdown")
				second.stop()
				expectNoCalls(b, "after Close")
			})
		})
	}
}

// A running call outlasts NOT_SERVING. A new one is refused at once, and accepted as soon as the service is back.
func TestReadinessAppliesToNewCalls(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, program := nw.t, newCheckedEcho(serving)
		caller := nw.startFounder()
		provider := nw.joinServer(1, caller, program.serve)
		caller.awaitProviders("test.Echo", 1)
		conn := caller.dialPeer(provider.name)

		running := make(chan error, 1)
		go func() { running <- callEcho(conn, 5*time.Second) }()
		nw.waitFor(time.Second, "the call is running", func() bool { return program.calls.Load() == 1 })
		program.Shutdown()
		if err := callEcho(conn, 0); status.Code(err) != codes.Unavailable || program.calls.Load() != 1 {
			t.Errorf("a new call: got %v and %d calls of the handler, want Unavailable and 1", err, program.calls.Load())
		}
		testutil.NoError(t, <-running)
		caller.awaitProviders("test.Echo", 0)

		program.Resume()
		testutil.NoError(t, callEcho(conn, 0))
		caller.awaitProviders("test.Echo", 1)
		want := []string{"the service test.Echo reports NOT_SERVING", "the service test.Echo is serving again"}
		if got := provider.eventDetails(gossip.KindBackend); !slices.Equal(got, want) {
			t.Errorf("got the events %q, want %q", got, want)
		}
	})
}

// A service that starts as NOT_SERVING is withdrawn in the node's first record. Health and reflection are not.
func TestNotServingFromTheStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, program := nw.t, newCheckedEcho(notServing)
		program.Shutdown()
		caller := nw.startFounder(withEchoForward)
		provider := nw.joinServer(1, caller, program.serve)
		expectOffers := func(when string) {
			want := []string{"grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection"}
			if got := provider.parts.Self.MemberRecord().Serves; !slices.Equal(got, want) {
				t.Errorf("%s: the node advertises %q, want %q", when, got, want)
			}
		}
		expectOffers("after joining")

		nw.settle()
		caller.expectChecks("test.Echo", pathhealth.CauseBackend)
		if got, err := checkHealth(caller.dialPeer(provider.name)); got != notServing {
			t.Errorf("a member's health check: got %s, %v; want NOT_SERVING", got, err)
		}

		provider.stop()
		provider.start()
		expectOffers("after a restart")
	})
}

// A caller that the allow list refuses cannot cause a check, and learns nothing about readiness from a call or a path test.
func TestReadinessFollowsAuthorization(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, program := nw.t, newCheckedEcho(notServing)
		caller := nw.startFounder()
		provider := nw.joinServer(1, caller, program.serve)
		nw.settle()
		conn := caller.dialPeer(provider.name)
		expectCode := func(want codes.Code) {
			for _, method := range []string{echoUnary, "/test.Echo/" + inflight.CheckMethod} {
				if err := conn.Invoke(t.Context(), method, new(durationpb.Duration), new(durationpb.Duration)); status.Code(err) != want {
					t.Errorf("%s: got %v, want %s", method, err, want)
				}
			}
		}
		expectCode(codes.Unavailable)

		testutil.NoError(t, provider.SetAllow("test.Echo", node.Allow()))
		before := program.checks.Load()
		for range 5 {
			expectCode(codes.PermissionDenied)
		}
		if got := program.checks.Load() - before; got > 1 {
			t.Errorf("got %d checks during the refused calls, want at most one poll", got)
		}
	})
}

// A callCounter is a stats handler that counts calls.
type callCounter struct{ atomic.Int64 }

func (c *callCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	c.Add(1)
	return ctx
}

func (*callCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*callCounter) HandleRPC(context.Context, stats.RPCStats)                         {}
func (*callCounter) HandleConn(context.Context, stats.ConnStats)                       {}

// Interceptors and the stats handler do not see the node's own checks, whichever option has registered the health server.
func TestReadinessChecksAreNotIntercepted(t *testing.T) {
	for _, option := range []string{"Services", "GRPCServer"} {
		runNetwork(t, time.Millisecond, func(nw *testNetwork) {
			program := newCheckedEcho(serving)
			var intercepted atomic.Int64
			var observed callCounter
			intercept := func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				intercepted.Add(1)
				return handle(ctx, in)
			}

			caller := nw.startFounder()
			provider := nw.joinServer(1, caller, func(tn *testNode) {
				tn.editOptions = func(o *instance.Options) {
					o.UnaryInterceptors = []grpc.UnaryServerInterceptor{intercept}
					o.StatsHandler = &observed
					if option == "Services" {
						o.Services = program.register
					} else {
						o.GRPCServer = func(s *grpc.Server) { program.register(s) }
					}
				}
			})
			caller.awaitProviders("test.Echo", 1)
			testutil.NoError(nw.t, callEcho(caller.dialPeer(provider.name), 0))
			program.Shutdown()
			caller.awaitProviders("test.Echo", 0)

			if intercepted.Load() != 1 || observed.Load() != 1 {
				nw.t.Errorf("%s: the interceptor saw %d calls and the stats handler %d, want 1 each", option, intercepted.Load(), observed.Load())
			}
		})
	}
}

// A health server that hangs blocks neither Start, calls nor Close, and the checks do not pile up.
func TestHungHealthServer(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		program := newCheckedEcho(serving)
		program.hang = make(chan struct{})
		defer close(program.hang)

		caller := nw.startFounder()
		provider := nw.joinServer(1, caller, program.serve)
		caller.awaitProviders("test.Echo", 1)
		nw.callEchoFor(2*time.Second, caller.dialPeer(provider.name))
		provider.stop()
		if got := program.checks.Load(); got != 2 {
			nw.t.Errorf("got %d checks, want one of a poll and one of the first call", got)
		}
	})
}

// A node that has joined in client mode serves nothing, so it stops polling.
func TestClientModeEndsPolling(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		program := newCheckedEcho(notServing)
		client := nw.joinClient(1, nw.startFounder(), program.serve)
		before := program.checks.Load()
		nw.settle()
		if got, offers := program.checks.Load(), client.parts.Self.MemberRecord().AllOffers(); got != before || len(offers) > 0 {
			nw.t.Errorf("got %d further checks and the offers %v, want none", got-before, offers)
		}
	})
}
