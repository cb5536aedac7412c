package integration

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A directNetwork has a relay and two edges, all at public addresses. Their routers let a TCP
// simultaneous open through.
type directNetwork struct {
	*natNetwork
	relay, laptop, db *testNode

	blocked atomic.Bool // the routers drop the SYNs
	dials   atomic.Int32
	hosts   int
	lost    atomic.Pointer[atomic.Bool] // silences the direct sockets that were opened while it was current
	meet    sync.Map                    // for each pair of addresses, a channel that passes one end of the socket
}

// runDirectNetwork runs f on a directNetwork, once both edges have their relay. It applies changes to every node.
func runDirectNetwork(t *testing.T, f func(*directNetwork), changes ...func(*testNode)) {
	t.Helper()
	d := &directNetwork{}
	d.lost.Store(new(atomic.Bool))
	runNATNetwork(t, natNetwork{silent: true, changes: append(changes, d.plugIn)}, 1, 2, func(n *natNetwork) {
		d.natNetwork, d.relay, d.laptop, d.db = n, n.public[0], n.edges[0], n.edges[1]
		f(d)
	})
}

// plugIn moves a node to a public address, and makes its direct dials go through open.
func (d *directNetwork) plugIn(tn *testNode) {
	d.hosts++
	tn.changeAddress(fmt.Sprintf("198.51.100.%d", d.hosts))
	edit := tn.editOptions
	tn.editOptions = func(o *instance.Options) {
		o.DialFrom = func(ctx context.Context, from net.Conn, to netip.AddrPort) (net.Conn, error) {
			conn, err := d.open(ctx, tn, netip.MustParseAddrPort(from.LocalAddr().String()), to)
			return faultyConn{vanishing{conn, d.lost.Load()}, tn}, err
		}
		if edit != nil {
			edit(o)
		}
	}
}

// open simulates a TCP simultaneous open. It returns a socket if the other end dials the opposite way at the same time,
// and otherwise blocks until ctx ends.
func (d *directNetwork) open(ctx context.Context, tn *testNode, from, to netip.AddrPort) (net.Conn, error) {
	pair := [2]netip.AddrPort{from, to}
	slices.SortFunc(pair[:], netip.AddrPort.Compare)
	stored, _ := d.meet.LoadOrStore(pair, make(chan net.Conn))
	meet := stored.(chan net.Conn)
	d.dials.Add(1)
	if d.blocked.Load() {
		meet = nil // the two ends never meet
	}
	// Each end makes a connected pair of sockets. One end passes half of its pair to the other.
	l := testutil.Must(tn.host.Listen(":0"))
	defer l.Close()
	ours := testutil.Must(tn.host.Dial(context.Background(), l.Addr().String()))
	select {
	case meet <- testutil.Must(l.Accept()):
		return ours, nil
	case conn := <-meet:
		return conn, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// expectPath calls db from the given node, for long enough that any attempt at a direct connection ends. It checks that
// the path is relayed for the given reason, or direct if reason is empty.
func (d *directNetwork) expectPath(from *testNode, reason string) {
	d.t.Helper()
	testutil.NoError(d.t, callEcho(from.dialPeer(d.db.name), direct.AttemptTime+time.Second))
	if got := from.adminSnapshot().Dials[d.db.ID()]; got.Reason != reason || (got.Via == "") != (reason == "") {
		d.t.Errorf("%s goes via %q because %q, want %q", from.name, got.Via, got.Reason, reason)
	}
}

// B6: calls, gossip, latency and replication all follow the direct path.
func TestConnectionsLeaveTheRelay(t *testing.T) {
	testenv.Medium(t)
	runDirectNetwork(t, func(d *directNetwork) {
		d.expectPath(d.laptop, "")
		d.expectPath(d.relay, "this node is the peer's relay")
		d.advance(time.Minute)
		if s := d.relay.parts.Relays.Hub.Stats(); s.Connections != 0 {
			t.Errorf("the relay has %d connections, want 0", s.Connections)
		}
		if paths := d.db.adminSnapshot().Relaying.Paths; paths["direct"] < 2 || paths["failed"]+paths["unsupported"] > 0 {
			t.Errorf("got path counts %v, want at least 2 direct, and none failed or unsupported", paths)
		}
		if rtt := d.laptop.peer(d.db.ID()).Path.RTT; rtt != 10*time.Millisecond {
			t.Errorf("RTT: got %s, want 10ms", rtt)
		}

		// With the relay's data.rate this low, the samples can arrive quickly only from db itself.
		d.relay.setRate(32 << 10)
		d.db.loadLarge(1500)
		d.waitFor(time.Minute, "the transfer begins", func() bool { return d.laptop.sampleCount() > 300 })
		if took := d.waitForSamples(time.Minute, d.edges, 1500); took > time.Second {
			t.Errorf("the remaining samples took %s, want at most 1s", took) // 2 s in batches of one message
		}
	}, maxRate)
}

// Calls and streams over direct connections continue when the relay that set them up is killed, stops, or no longer
// offers to relay. No node is declared dead.
func TestDirectConnectionOutlivesItsRelay(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for name, loseRelay := range map[string]func(*directNetwork){
		"killed":    func(d *directNetwork) { d.relay.kill() },
		"stopped":   func(d *directNetwork) { d.relay.stop() },
		"withdrawn": func(d *directNetwork) { d.relay.changeRelay(func(c *config.Relay) { c.Offer = false }) },
	} {
		t.Run(name, func(t *testing.T) {
			runDirectNetwork(t, func(d *directNetwork) {
				testutil.NoError(d.t, d.db.SetTags(d.t.Context(), map[string]string{"role": "db"}))
				client := d.joinClient(50, d.relay, d.configure)
				d.others = append(d.others, client)
				d.advance(5 * time.Second)
				service := d.laptop.newClient("test.Echo?role=db")
				defer service.Close()
				streamEnded := []chan error{d.laptop.openStream(d.db), client.openStream(d.db)}
				testutil.NoError(d.t, callEcho(service, time.Second))
				loseRelay(d)
				for range 15 {
					testutil.NoError(d.t, callEcho(service, 5*time.Second))
					testutil.NoError(d.t, callEcho(client.dialPeer(d.db.name), 5*time.Second))
					d.laptop.parts.Self.Member().Pool.Freshen(d.db.ID()) // as after a lost exchange
				}
				if len(streamEnded[0])+len(streamEnded[1]) > 0 {
					t.Error("a stream has ended")
				}
				d.expectNoAlarm(gossip.KindDead)
			})
		})
	}
}

// Every loss of access that ends an ordinary connection also ends a direct one within two seconds, although the relay is
// out of the path. So does turning off relays or direct connections.
func TestDirectConnectionEnds(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	restrict := func(tn *testNode) {
		tn.editOptions = func(o *instance.Options) { o.Allow = map[string]node.AllowList{"test.Echo": node.Allow("role:web")} }
	}
	for name, end := range map[string]func(*directNetwork){
		"caller evicted":      func(d *directNetwork) { d.relay.evictAndWait(d.laptop) },
		"edge evicted":        func(d *directNetwork) { d.relay.evictAndWait(d.db) },
		"certificate revoked": func(d *directNetwork) { testutil.Must(d.laptop.Rotate(d.t.Context(), true)) },
		"role removed":        func(d *directNetwork) { d.relay.assignRoles(d.laptop.ID()) },
		"relay.use emptied":   func(d *directNetwork) { d.db.changeRelay(func(c *config.Relay) { c.Use = nil }) },
		"relay.direct off":    func(d *directNetwork) { d.laptop.changeRelay(func(c *config.Relay) { c.Direct = false }) },
	} {
		t.Run(name, func(t *testing.T) {
			runDirectNetwork(t, func(d *directNetwork) {
				d.relay.assignRoles(d.laptop.ID(), "web")
				ended := d.laptop.openStream(d.db)
				d.expectPath(d.laptop, "")
				began := time.Now()
				end(d)
				d.waitFor(time.Minute, "the stream ends", func() bool { return len(ended) > 0 })
				if time.Since(began) > 2*time.Second {
					t.Errorf("the stream ended after %s, want at most 2s", time.Since(began))
				}
			}, restrict)
		})
	}
}

// An edge that loses its address reports its lost direct connections to their callers. Otherwise, the callers would wait
// 30 s for their keepalive to time out.
func TestMovedEdgeReportsItsLostConnections(t *testing.T) {
	runDirectNetwork(t, func(d *directNetwork) {
		client := d.joinClient(50, d.relay, d.configure)
		d.others = append(d.others, client)
		d.advance(5 * time.Second)
		serverStreamEnded, clientStreamEnded := d.laptop.openStream(d.db), client.openStream(d.db)
		d.expectPath(client, "")

		// Silence the existing direct sockets, and close them on db as the loss of its address would.
		d.lost.Swap(new(atomic.Bool)).Store(true)
		d.db.parts.Self.Member().Registry.CloseFrom([]netip.Addr{netip.MustParseAddrPort(d.db.Info().Gossip).Addr()})
		d.waitFor(2*time.Second, "the server's stream ends", func() bool { return len(serverStreamEnded) > 0 })

		// The client learns of the move from the new member record of db.
		d.db.cfg.Gossip.Advertise = []string{strings.Replace(d.db.cfg.Gossip.Advertise[0], ".2:", ".3:", 1)}
		d.db.reload(d.db.cfg)
		d.waitFor(8*time.Second, "the client's stream ends", func() bool { return len(clientStreamEnded) > 0 })
		testutil.NoError(d.t, callEcho(client.dialPeer(d.db.name), 0))
	})
}

// The direct streams of many edges survive the death of their relay, and no edge is declared dead. In the largest test
// tier, most pairs of members are not active peers, and cannot probe each other without the relay.
func TestManyDirectMembersOutliveTheirRelay(t *testing.T) {
	testenv.Long(t)
	runDirectNetwork(t, func(d *directNetwork) {
		for len(d.edges) < testenv.ByTier(6, 6, 2*gossip.MaxActive+2) {
			d.addEdge()
		}
		d.settle(1)
		d.advance(15 * time.Second)
		streams := map[string]chan error{}
		for _, edge := range d.edges[2:] {
			streams[edge.name] = edge.openStream(d.db)
		}
		d.advance(time.Second)
		d.relay.kill()
		d.advance(3 * time.Minute)
		for name, ended := range streams {
			if len(ended) > 0 {
				t.Errorf("the stream of %s ended: %v", name, <-ended)
			}
		}
		d.expectNoAlarm(gossip.KindDead)
	})
}

// If either end has relay.direct turned off, uses an outbound proxy or has a custom dialer, neither end dials directly.
// The caller reports the reason, and which end it applies to.
func TestNodesThatNeverDialDirectly(t *testing.T) {
	testenv.Medium(t)
	runDirectNetwork(t, func(d *directNetwork) {
		defer d.connectProxy(0).stop()
		for reason, change := range map[string]func(*testNode){
			"had relay.direct turned off when the connection began": func(tn *testNode) { tn.cfg.Relay.Direct = false },
			"uses an outbound proxy":                                func(tn *testNode) { tn.cfg.Outbound.Proxy = "http://" + proxyAddress },
			// Without the DialFrom override that plugIn installs, only the harness's dialer remains.
			"uses a custom Options.Dial": func(tn *testNode) { tn.editOptions = nil },
		} {
			for who, tn := range map[string]*testNode{"this node ": d.laptop, "the peer ": d.db} {
				stopAll(d.edges)
				cfg, edit := tn.cfg, tn.editOptions
				change(tn)
				d.dials.Store(0)
				d.advance(time.Minute)
				d.laptop.start()
				d.db.start()
				d.settle(1)
				d.expectPath(d.laptop, who+reason)
				if d.dials.Load() > 0 {
					t.Errorf("%s%s, but there were %d dials", who, reason, d.dials.Load())
				}
				tn.cfg, tn.editOptions = cfg, edit
			}
		}
	})
}

// An edge offers a direct connection only to a caller that is a member. A non-member could otherwise learn the edge's
// address, or make it dial.
func TestOnlyAMemberGetsAnOffer(t *testing.T) {
	runDirectNetwork(t, func(d *directNetwork) {
		for isMember, caller := range map[bool]*attacker{
			true: d.admittedAttacker("203.0.113.1", d.relay, pki.Client), false: d.unauthenticatedAttacker("203.0.113.2", d.relay),
		} {
			var offered atomic.Bool
			caller.registry.Direct.Obstacle = func() direct.State { return direct.Trying }
			caller.registry.Direct.Dial = func(context.Context, net.Conn, netip.AddrPort) (net.Conn, error) {
				offered.Store(true)
				return nil, net.ErrClosed
			}
			// Only the offer matters, not the result of the ping.
			_, _ = transport.Ping(d.t.Context(), caller.through(d.relay.Info().Gossip, d.db.ID()))
			if offered.Load() != isMember {
				t.Errorf("caller is a member: %v, but got an offer: %v", isMember, offered.Load())
			}
		}
	})
}

// After a direct connection fails, calls continue through the relay, and a new connection makes no second attempt at
// once. A later attempt succeeds once the routers allow it.
func TestFailedAttemptIsRepeated(t *testing.T) {
	testenv.Long(t)
	runDirectNetwork(t, func(d *directNetwork) {
		const failed = "the routers did not allow a direct connection"
		d.advance(time.Minute) // a failure does not count just after a success
		d.blocked.Store(true)
		d.expectPath(d.laptop, failed)
		d.dials.Store(0)
		d.laptop.parts.Self.Member().Pool.Redial(d.db.ID())
		d.expectPath(d.laptop, failed)
		if d.dials.Load() > 0 {
			t.Errorf("got %d direct dials just after a failure, want 0", d.dials.Load())
		}
		d.blocked.Store(false)
		for range network.DirectEvery / (10 * time.Second) {
			testutil.NoError(d.t, callEcho(d.laptop.dialPeer(d.db.name), 10*time.Second))
		}
		d.expectPath(d.laptop, "")
	})
}
