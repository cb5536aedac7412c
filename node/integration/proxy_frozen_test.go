package integration

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"

	"github.com/g2g-net/g2g/node/config"
)

// A freezer imitates SIGSTOP: while it is set, a server's connections are accepted, but all that it writes is lost.
type freezer struct {
	credentials.TransportCredentials
	frozen *atomic.Bool
}

func (f freezer) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return f.TransportCredentials.ServerHandshake(freezableConn{conn, f.frozen})
}

type freezableConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezableConn) Write(b []byte) (int, error) {
	if c.frozen.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func freezableBackend(frozen *atomic.Bool) *backend {
	return &backend{options: []grpc.ServerOption{grpc.Creds(freezer{insecure.NewCredentials(), frozen})}}
}

// silentStream opens a stream on which the backend sends nothing more, and returns a channel that receives its end.
func (p *proxyFixture) silentStream() <-chan error {
	stream := p.chat(p.conn)
	p.expectCode("a stream", stream.ping(), codes.OK)
	ended := make(chan error, 1)
	go func() { ended <- stream.RecvMsg(text("")) }()
	return ended
}

func TestCallsToAFrozenApplicationEnd(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode string) {
		var frozen atomic.Bool
		runApplication(t, mode, freezableBackend(&frozen), func(p *proxyFixture) {
			ended := p.silentStream()
			frozen.Store(true)
			took := p.waitFor(36*time.Second, "the stream ends", func() bool { return len(ended) > 0 })
			if took < 28*time.Second { // the last health check was answered up to 2 s before
				t.Errorf("the stream ended after %s, want at least 28s", took)
			}
			err := <-ended
			p.expectCode("the stream", err, codes.Unavailable)
			if mode == "call" {
				expectErrorContains(t, err, "the backend has sent nothing for 30s")
			}
			frozen.Store(false)
			p.waitFor(time.Minute, "the route is back", func() bool { return len(p.own.Serving(shop)) == 1 })
			p.expectCall(p.conn, codes.OK)
		})
	})
}

// A backend that is silent for another reason keeps its calls, as does any backend of a route without health checks.
func TestCallsToASilentBackendContinue(t *testing.T) {
	cases := map[string]func(p *proxyFixture, frozen, busy *atomic.Bool) (start func()){
		"its only worker is busy": func(_ *proxyFixture, _, busy *atomic.Bool) func() {
			return func() { busy.Store(true) }
		},
		"it is stopping gracefully": func(p *proxyFixture, _, _ *atomic.Bool) func() {
			return func() { go p.backend.server.GracefulStop() }
		},
		"its route has no health checks": func(p *proxyFixture, frozen, _ *atomic.Bool) func() {
			p.far.changeRules(func(rule *config.Rule) { rule.NoHealthCheck = true })
			return func() { frozen.Store(true) }
		},
	}
	for name, prepare := range cases {
		t.Run(name, func(t *testing.T) {
			var frozen, busy atomic.Bool
			b := freezableBackend(&frozen)
			b.health = health.NewServer()
			queueChecks := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				if busy.Load() {
					<-ctx.Done()
				}
				return handle(ctx, request)
			}
			b.options = append(b.options, grpc.UnaryInterceptor(queueChecks))
			runApplication(t, "call", b, func(p *proxyFixture) {
				start := prepare(p, &frozen, &busy)
				ended := p.silentStream()
				start()
				p.advance(80 * time.Second)
				if len(ended) > 0 {
					t.Errorf("the stream has ended: %v", <-ended)
				}
			})
		})
	}
	t.Run("its route carries one service", func(t *testing.T) {
		var frozen atomic.Bool
		runProxyTo(t, freezableBackend(&frozen), func(p *proxyFixture) {
			ended := p.silentStream()
			frozen.Store(true)
			p.advance(80 * time.Second)
			if len(ended) > 0 {
				t.Errorf("the stream has ended: %v", <-ended)
			}
		})
	})
}

// A backend that takes no new connection is not frozen while an open one gets answers, even if its health checks get none.
func TestBackendThatAnswersOnAnOldConnectionKeepsItsCalls(t *testing.T) {
	var overloaded atomic.Bool
	queueChecks := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if overloaded.Load() {
			<-ctx.Done()
		}
		return handle(ctx, request)
	}
	b := &backend{health: health.NewServer(), options: []grpc.ServerOption{
		grpc.UnaryInterceptor(queueChecks), grpc.Creds(newConnectionFreezer{insecure.NewCredentials(), &overloaded}),
	}}
	runApplication(t, config.BalanceConnection, b, func(p *proxyFixture) {
		stream := p.chat(p.conn)
		p.expectCode("a stream", stream.ping(), codes.OK)
		overloaded.Store(true)
		for range 6 {
			p.advance(20 * time.Second)
			p.expectCode("a stream with long pauses", stream.ping(), codes.OK)
		}
	})
}

// A newConnectionFreezer is like a freezer, but spares the connections that were open before it was set.
type newConnectionFreezer freezer

func (f newConnectionFreezer) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if f.frozen.Load() {
		return freezer(f).ServerHandshake(conn)
	}
	return f.TransportCredentials.ServerHandshake(conn)
}
