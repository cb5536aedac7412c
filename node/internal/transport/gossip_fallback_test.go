package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

type pingServer struct{ stubGossipServer }

func (pingServer) Ping(context.Context, *gossippb.PingRequest) (*gossippb.PingResponse, error) {
	return &gossippb.PingResponse{}, nil
}

// The RTT rises to 3 s, and Freshen is called every 500 ms, as it would be after each failed call. No dial can finish
// between two of those calls, but the pool must still get a working gossip connection through its fallback.
func TestSlowPathKeepsOrGetsAConnection(t *testing.T) {
	for name, c := range map[string]struct {
		connected bool          // a connection exists before the path becomes slow
		within    time.Duration // the time until a connection must be ready
	}{
		"the old connection answers": {connected: true, within: 4 * time.Second},
		"a slow dial finishes":       {within: 11 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetwork(t)
				nw.root.serveGossip(pingServer{})
				n, id := nw.newMember("10.0.0.2", pki.Server), nw.root.ID()
				var oneWayDelay atomic.Int64
				delay := func() time.Duration { return time.Duration(oneWayDelay.Load()) }
				pool := NewPool(PoolConfig{Source: n, Registry: n.registry, Dial: func(ctx context.Context, address string) (net.Conn, error) {
					if !base.Sleep(ctx, 2*delay()) {
						return nil, ctx.Err()
					}
					return memnet.Slow(testutil.Must(n.host.Dial(context.Background(), address)), delay, delay), nil
				}})
				defer advance(time.Minute) // lets the segments in transit arrive
				defer pool.Close()
				conn := testutil.Must(pool.Conn(id, []string{nw.root.address}))
				if c.connected {
					_, _ = Ping(t.Context(), conn)
				}
				oneWayDelay.Store(int64(1500 * time.Millisecond))
				for began := time.Now(); time.Since(began) < c.within; advance(500 * time.Millisecond) {
					pool.Freshen(id)
					testutil.Must(pool.Conn(id, nil)).Connect()
					if pool.ready(id, forGossip) != nil {
						return
					}
				}
				t.Errorf("there is no gossip connection after %s", c.within)
			})
		})
	}
}
