package integration

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A logLines is a log that keeps the lines with one message.
type logLines struct {
	message string

	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(line), `msg="`+l.message+`"`) {
		l.lines = append(l.lines, string(line))
	}
	return len(line), nil
}

// attach makes a node log to l at level debug.
func (l *logLines) attach(tn *testNode) {
	tn.editOptions = func(o *instance.Options) {
		o.Log = slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
}

// expect checks that one line with all the given parts was logged since the last call, or none if there are no parts.
func (l *logLines) expect(nw *testNetwork, parts ...string) {
	t := nw.t
	t.Helper()
	nw.advance(100 * time.Millisecond) // the other node learns of a cancellation later
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := l.lines
	l.lines = nil
	if len(lines) != min(1, len(parts)) {
		t.Errorf("got the lines %q, want %d with %q", lines, min(1, len(parts)), parts)
		return
	}
	for _, part := range parts {
		if !strings.Contains(lines[0], part) || strings.Contains(lines[0], "not now") { // the backend's message
			t.Errorf("got the line %q, want %q in it, and no message of the backend", lines[0], part)
		}
	}
}

// Both nodes log each way in which a call can fail, and say who ended it.
func TestFailedCallsAreLoggedWithTheirCause(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		route, forward := &logLines{message: "call failed"}, &logLines{message: "call failed"}
		far := nw.startFounder(routing(b), route.attach, func(tn *testNode) { tn.cfg.Proxy.MaxMessage = 64 << 10 })
		own := nw.joinServer(1, far, forwarding, forward.attach)
		nw.waitFor(10*time.Second, "the provider is in the query order", func() bool { return len(own.Serving(backendName)) == 1 })
		conn := nw.dialForward(own.Info().Forwards[0])
		defer conn.Close()
		call := func(method, request string) {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, _ = ask(ctx, conn, method, request)
		}

		call(say, "hello")
		forward.expect(nw)
		route.expect(nw)

		call(say, "fail")
		forward.expect(nw, "level=INFO", "service=test.Backend", "method="+say, "peer="+far.ID().Short(), "name=n0", "code=FailedPrecondition",
			"duration=", "by=provider")
		route.expect(nw, "level=INFO", "method="+say, "name=n1", "code=FailedPrecondition", "by=backend")
		call(say, "fail")
		forward.expect(nw, "level=DEBUG")
		route.expect(nw, "level=DEBUG")
		nw.advance(10 * time.Second)
		call(say, "fail")
		forward.expect(nw, "level=INFO", "suppressed=1")
		route.expect(nw, "level=INFO", "suppressed=1")

		call(say, "wait")
		forward.expect(nw, "code=DeadlineExceeded", "by=client")
		route.expect(nw, "code=DeadlineExceeded", "by=client")

		call(say, strings.Repeat("x", 100<<10))
		forward.expect(nw, "code=ResourceExhausted", "by=provider")
		route.expect(nw, "code=ResourceExhausted", "by=route")

		call("/other.Service/Say by=backend\u009b2J", "hello")
		forward.expect(nw, "method=/other.Service/Say%20by%3Dbackend%C2%9B2J", "code=Unimplemented", "by=forward")
		route.expect(nw)

		far.allow(far)
		call(say, "hello")
		forward.expect(nw, "name=n0", "code=PermissionDenied", "by=route")
		route.expect(nw, "name=n1", "code=PermissionDenied", "by=route")
		far.allow(own)

		b.close()
		call(say, "hello")
		forward.expect(nw, "code=Unavailable", "by=route")
		route.expect(nw, "code=Unavailable", "by=backend")

		b.open(nw, b.at)
		defer b.close()
		nw.advance(20 * time.Second)
		stream := nw.chat(conn)
		nw.expectCode("a stream", stream.ping(), codes.OK)
		far.kill()
		nw.expectCode("the stream to a node that has crashed", stream.RecvMsg(text("")), codes.Unavailable)
		forward.expect(nw, "method="+talk, "by=network")
	})
}

// recentErrors returns what the node's only balancer has recently seen of each provider, by name.
func (tn *testNode) recentErrors() map[string]balance.Errors {
	byName := map[string]balance.Errors{}
	tn.parts.Services.EachBalancer(func(_, _ string, r balance.Report) {
		for _, p := range r.Providers {
			byName[tn.peer(p.ID).Name] = p.Errors
		}
	})
	return byName
}

// A canary that rejects every call keeps its share, because the error may be the caller's, but both nodes report it.
func TestCanaryErrorsAreReported(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		deny := grpc.InTapHandle(func(ctx context.Context, _ *tap.Info) (context.Context, error) {
			return ctx, status.Error(codes.PermissionDenied, "no")
		})
		runApplication(t, mode, &backend{options: []grpc.ServerOption{deny}}, func(p *proxyFixture) {
			method := map[string]string{"call": say, config.BalanceConnection: inflight.OtherMethods}[mode]
			for i := range 10 {
				if p.own.adminSnapshot().Forwards[0].MostlyErrors {
					t.Errorf("the forward has a verdict after only %d calls", i)
				}
				p.expectCall(p.conn, codes.PermissionDenied)
			}
			p.advance(time.Second)
			recent := p.own.recentErrors()["n0"]
			if want := []balance.ErrorCount{{Method: method, Code: "PermissionDenied", Calls: 10}}; !recent.Mostly || !slices.Equal(recent.Commonest, want) {
				t.Errorf("got the errors %+v, want %+v", recent, want)
			}
			for _, tn := range []*testNode{p.own, p.far} {
				want := []inflight.MethodCount{{Method: method, Code: codes.PermissionDenied, Calls: 10}}
				if got := *tn.adminSnapshot().ServiceStats[0].Methods; !slices.Equal(got, want) {
					t.Errorf("%s: got the methods %+v, want %+v", tn.name, got, want)
				}
			}
			if forward, route := p.own.adminSnapshot().Forwards[0], p.far.adminSnapshot().Routes[0]; !forward.MostlyErrors || !route.MostlyErrors {
				t.Errorf("got %+v and %+v, want MostlyErrors in both", forward, route)
			}
			p.advance(30 * time.Second)
			if p.own.adminSnapshot().Forwards[0].MostlyErrors || p.own.recentErrors()["n0"].Rate > 0 {
				t.Error("old errors are still reported")
			}
		})
	})
}

// Methods that do not exist get no name on either node, however their calls end.
func TestUnknownMethodsGetNoName(t *testing.T) {
	runApplication(t, "call", &backend{}, func(p *proxyFixture) {
		callUnknown := func(timeout time.Duration) {
			for i := range 3 {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				_, _ = ask(ctx, p.conn, fmt.Sprintf("/test.Backend/Random%d", i), "hello")
				cancel()
			}
		}
		p.expectCall(p.conn, codes.OK)
		callUnknown(time.Second)
		callUnknown(time.Microsecond)
		p.far.setDrain(true)
		callUnknown(time.Second)
		p.far.allow(p.far)
		callUnknown(time.Second)
		for _, tn := range []*testNode{p.own, p.far} {
			methods := *tn.adminSnapshot().ServiceStats[0].Methods
			named := slices.DeleteFunc(methods, func(m inflight.MethodCount) bool { return m.Method == inflight.OtherMethods })
			if want := []inflight.MethodCount{{Method: say, Code: codes.OK, Calls: 1}}; !slices.Equal(named, want) {
				t.Errorf("%s: got the named methods %+v, want %+v", tn.name, named, want)
			}
		}
	})
}

func TestTraceHeadersReachTheBackend(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		runApplication(t, mode, &backend{}, func(p *proxyFixture) {
			sent := metadata.Pairs("traceparent", "00-"+strings.Repeat("1", 32)+"-"+strings.Repeat("2", 16)+"-01", "tracestate", "a=b", "baggage", "c=d")
			_, err := ask(metadata.NewOutgoingContext(context.Background(), sent), p.conn, say, "hello")
			p.expectCode("a call", err, codes.OK)
			for key, want := range sent {
				if got := p.backend.last().Get(key); !slices.Equal(got, want) {
					t.Errorf("%s: got %q, want %q", key, got, want)
				}
			}
		})
	})
}

// A port that has received only calls to other services fails the check of its forward, but causes no finding.
func TestPortWithOnlyUnknownCallsFailsItsCheck(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		ctx := context.Background()
		_, _ = checkHealth(p.conn)
		_, _ = ask(ctx, p.conn, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "")
		p.own.expectChecks(backendName, "")

		for range 10 {
			_, _ = ask(ctx, p.conn, "/other.Service/Say", "hello")
		}
		p.own.reload(p.own.cfg)
		if !p.own.adminSnapshot().Forwards[0].MostlyErrors {
			t.Error("the forward does not report that every call to its port fails")
		}
		p.own.expectChecks(backendName, health.CauseProtocol, "")
		if got := p.own.parts.Services.Forwards.CheckUsage(p.own.cfg.Forwards[0])[0].Reason; got != reason.OtherServices {
			t.Errorf("got the reason %q, want other_services", string(got))
		}
		p.own.expectChecks("", "")
		if findings, _ := p.own.diagnosis(); len(findings) > 0 {
			t.Errorf("got the findings %v, want none", findings)
		}

		p.expectCall(p.conn, codes.OK)
		_, _ = ask(ctx, p.conn, "/other.Service/Say", "hello")
		p.own.expectChecks(backendName, "")
	})
}

// If only its tags keep a forward from the providers, both the check and the calls say so.
func TestMissingTagsAreNamed(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.own.changeRules(func(rule *config.Rule) { rule.Service += "?name=n0" })
		conn := p.dialForward(p.own.Info().Forwards[0])
		defer conn.Close()
		_, err := ask(context.Background(), conn, say, "hello")
		expectErrorContains(t, err, "none has the tags name=n0")
		_, forwards, _ := p.own.parts.Services.Check(context.Background(), backendName)
		if got := (*forwards[0].Checks)[0].Message; !strings.Contains(got, "none has the tags name=n0") {
			t.Errorf("got the message %q, want it to name the tags", got)
		}
	})
}

// Whatever becomes of production, neither the calls nor the checks of its forward blame staging, or the tags.
func TestStagingIsNotBlamedForProduction(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		const selector = backendName + "?env=prod"
		production := new(backend)
		production.open(p.testNetwork, "127.0.0.1:0")
		prod := p.joinServer(2, p.far, routing(production), func(tn *testNode) { tn.cfg.Tags = []string{"env=prod"} })
		p.far.changeRules(func(rule *config.Rule) { rule.Protocol, rule.Allow = config.ProtocolTCP, config.Allow("*") })
		p.settle()
		p.own.expectChecks(selector, "") // without a forward, the test takes its protocol from the providers

		p.own.changeRules(func(rule *config.Rule) { rule.Service = selector })
		conn := p.dialForward(p.own.Info().Forwards[0])
		defer conn.Close()
		expectHint := func(hint string) {
			t.Helper()
			_, err := ask(context.Background(), conn, say, "hello")
			if got, want := status.Convert(err).Message(), "no available peer serves "+selector+hint; !strings.HasSuffix(got, want) {
				t.Errorf("got %q, want it to end with %q", got, want)
			}
		}

		production.close()
		p.waitFor(time.Minute, "production is withdrawn", func() bool { return len(p.own.Serving(selector)) == 0 })
		expectHint(" (the backend behind n2 is unhealthy)")

		prod.stop()
		p.settle()
		expectHint("")
		_, forwards, _ := p.own.parts.Services.Check(context.Background(), backendName)
		if got := (*forwards[0].Checks)[0]; got.Name != "" || got.Reason == reason.MissingTags {
			t.Errorf("got %v, want no provider", got)
		}
	})
}
