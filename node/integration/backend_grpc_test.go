package integration

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A new route holds its calls until the first check has ended. A backend that says NOT_SERVING gets
// none of them, and a healthy one gets them all.
func TestCallsWaitForTheFirstCheck(t *testing.T) {
	slowChecks := grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		base.Sleep(ctx, 500*time.Millisecond)
		return handle(ctx, request)
	})
	for state, want := range map[grpc_health_v1.HealthCheckResponse_ServingStatus]codes.Code{serving: codes.OK, notServing: codes.Unavailable} {
		t.Run(state.String(), func(t *testing.T) {
			runProxyTo(t, &backend{health: health.NewServer(), options: []grpc.ServerOption{slowChecks}}, func(p *proxyFixture) {
				p.expectCall(p.conn, codes.OK)
				before := len(p.backend.all())

				p.backend.health.SetServingStatus("", state)
				p.far.changeRules(func(rule *config.Rule) { rule.Balance = config.BalanceConnection }) // replaces the route
				for range 4 {
					p.expectCall(p.conn, want)
				}
				if got := len(p.backend.all()) - before; state == notServing && got != 0 {
					t.Errorf("the backend got %d calls, want 0", got)
				}
			})
		})
	}
}

// The first record of a backend's name is a dead host, which delays a call only briefly. When the name moves while the old
// server runs, new calls follow it, and a stream continues.
func TestCallsFollowTheBackendsName(t *testing.T) {
	const dead, blueHost, greenHost = "10.99.0.1", "10.99.0.2", "10.99.0.3"
	for _, balance := range []string{"", config.BalanceConnection} {
		t.Run("balance="+balance, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				blue, green := nw.backend(), nw.backend()
				defer blue.close()
				defer green.close()

				var live atomic.Value // the host that the name has beside the dead one
				live.Store(blueHost)
				far := nw.startFounder(routing(blue), func(tn *testNode) {
					tn.cfg.Routes[0].Address = "backend.example:9000"
					tn.cfg.Routes[0].Balance = balance
					tn.resolve = func(context.Context, string) ([]netip.Addr, error) {
						return []netip.Addr{netip.MustParseAddr(dead), netip.MustParseAddr(live.Load().(string))}, nil
					}
					tn.silentAt(dead)
					tn.alias(blueHost+":9000", blue.at)
					tn.alias(greenHost+":9000", green.at)
				})
				own := nw.joinServer(1, far, forwarding, func(tn *testNode) { tn.cfg.Forwards[0].Balance = balance })
				defer stopAll([]*testNode{own, far})
				nw.waitFor(10*time.Second, "it is provided", func() bool { return len(own.Serving(backendName)) == 1 })

				conn := nw.dialForward(own.Info().Forwards[0])
				defer conn.Close()
				began := time.Now()
				stream := nw.chat(conn)
				defer stream.finish()
				testutil.NoError(t, stream.ping())
				if took := time.Since(began); took > 500*time.Millisecond {
					t.Errorf("the first call took %s, want at most 500ms", took)
				}

				live.Store(greenHost)
				nw.waitFor(30*time.Second, "calls reach the new address", func() bool {
					nw.expectCall(conn, codes.OK)
					nw.advance(time.Second)
					return len(green.all()) > 0
				})
				testutil.NoError(t, stream.ping())
			})
		})
	}
}

// alias makes the node's connections to address lead to target.
func (tn *testNode) alias(address, target string) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, to string) (net.Conn, error) {
		if to != address {
			return dial(ctx, to)
		}
		conn, err := dial(ctx, target)
		if err != nil {
			return nil, err
		}
		return aliasedConn{conn, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))}, nil
	}
}

type aliasedConn struct {
	net.Conn
	remote net.Addr
}

func (c aliasedConn) RemoteAddr() net.Addr { return c.remote }
