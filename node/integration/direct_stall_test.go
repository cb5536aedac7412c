package integration

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A middlebox is a connection that discards every write once drops has returned true. drops gets the bytes written so
// far, and the time since the last traffic.
type middlebox struct {
	vanishing
	drops         func(written int64, idle time.Duration) bool
	written, last atomic.Int64
}

func behind(conn net.Conn, drops func(int64, time.Duration) bool) net.Conn {
	m := &middlebox{vanishing: vanishing{conn, new(atomic.Bool)}, drops: drops}
	m.last.Store(time.Now().UnixNano())
	return m
}

func (m *middlebox) Write(b []byte) (int, error) {
	now := time.Now().UnixNano()
	if m.drops(m.written.Add(int64(len(b))), time.Duration(now-m.last.Swap(now))) {
		m.dropping.Store(true)
	}
	return m.vanishing.Write(b)
}

// filterDirect restarts the nodes with a middlebox on their direct sockets.
func (d *directNetwork) filterDirect(drops func(int64, time.Duration) bool, nodes ...*testNode) {
	for _, tn := range nodes {
		tn.stop()
		edit := tn.editOptions
		tn.editOptions = func(o *instance.Options) {
			edit(o)
			dial := o.DialFrom
			o.DialFrom = func(ctx context.Context, from net.Conn, to netip.AddrPort) (net.Conn, error) {
				conn, err := dial(ctx, from, to)
				return behind(conn, drops), err
			}
		}
		tn.start()
	}
	d.settle(1)
}

// A firewall drops one direction of each direct flow after a few calls. The calls return to the relay and stay there, and
// become direct again after the firewall is gone.
func TestStalledDirectConnectionFallsBack(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for name, filtered := range map[string]func(*directNetwork) *testNode{
		"requests":  func(d *directNetwork) *testNode { return d.laptop },
		"responses": func(d *directNetwork) *testNode { return d.db },
	} {
		t.Run(name, func(t *testing.T) {
			runDirectNetwork(t, func(d *directNetwork) {
				var removed atomic.Bool
				d.filterDirect(func(written int64, _ time.Duration) bool { return written > 3000 && !removed.Load() }, filtered(d))
				db := d.laptop.dialPeer(d.db.name)
				stalled := func() bool { return strings.Contains(d.laptop.adminSnapshot().Dials[d.db.ID()].Reason, "went silent") }
				// How many calls fail first varies, because gossip's own direct connections stall too, and a silence is
				// excused while gossip has lost the peer.
				const wanted = 40
				end := time.Now().Add(10 * time.Minute)
				for inARow := 0; inARow < wanted; d.advance(500 * time.Millisecond) {
					if time.Now().After(end) {
						t.Fatalf("%d calls in a row never succeeded while the stall was reported", wanted)
					}
					inARow++
					if callWithin(db, 10*time.Second) != nil || !stalled() {
						inARow = 0
					}
				}
				removed.Store(true)
				for range 30 {
					testutil.NoError(d.t, callEcho(db, 10*time.Second))
				}
				d.expectPath(d.laptop, "")
			})
		})
	}
}

// forgets is a NAT that forgets a flow after 30 s without traffic.
func forgets(_ int64, idle time.Duration) bool { return idle > 30*time.Second }

// After a pause behind a NAT with a short memory, a call works at once and is direct.
func TestDirectCallAfterAPause(t *testing.T) {
	testenv.Medium(t)
	runDirectNetwork(t, func(d *directNetwork) {
		d.filterDirect(forgets, d.laptop)
		for _, pause := range []time.Duration{0, 45 * time.Second, 2 * time.Minute} {
			d.advance(pause)
			testutil.NoError(d.t, callWithin(d.laptop.dialPeer(d.db.name), 2*time.Second))
			d.expectPath(d.laptop, "")
		}
	})
}

// The same holds for every kind of caller on a plain connection. Its pings end with the unused connection.
func TestPlainCallAfterAPause(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		provider := nw.startFounder(withEcho)
		caller := nw.joinClient(1, provider, func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return behind(conn, forgets), nil
			}
		})
		nw.settle()
		service := caller.newClient("test.Echo")
		defer service.Close()
		for _, pause := range []time.Duration{0, 45 * time.Second} {
			nw.advance(pause)
			for _, conn := range []grpc.ClientConnInterface{service, caller.dialPeer(provider.name)} {
				testutil.NoError(t, callWithin(conn, 2*time.Second))
			}
		}
		nw.advance(70 * time.Second)
		if open := caller.parts.Self.Member().Registry.CloseCalls(provider.ID()); open > 0 {
			t.Errorf("%d unused connections are still open, want none", open)
		}
	})
}
