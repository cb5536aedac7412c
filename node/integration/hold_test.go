package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

const (
	testHold   = 10 * time.Minute
	replyDelay = 3 * time.Second
)

// A heldNetwork is an outageNetwork whose service "echo" is a route with testHold. Both ends require modelRole.
type heldNetwork struct {
	*outageNetwork
	links     *modelLinks
	delivered atomic.Int64 // bytes that the backend has received
	oneReply  atomic.Bool  // the backend echoes one request after replyDelay, and then closes
}

// runHeld runs f on a converged heldNetwork.
func runHeld(t *testing.T, f func(n *heldNetwork)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := &heldNetwork{outageNetwork: &outageNetwork{testNetwork: nw, lossyLinks: newLossyLinks(0)}, links: newModelLinks()}
		n.founder = nw.startFounder(n.attach, n.links.attach)
		n.nodes = []*testNode{n.founder}
		defer n.close()

		backend := testutil.Must(nw.net.Host("127.0.0.1").Listen(":0"))
		defer backend.Close()
		go n.serveEcho(wrapping{backend, func(c net.Conn) net.Conn { return backendConn{c, n} }})

		n.provider = n.add(n.links.attach, n.allowHalfClose, func(tn *testNode) {
			tn.cfg.Dead.Keep = time.Minute
			tn.cfg.Routes = []config.Rule{
				{Service: "echo", Protocol: config.ProtocolTCP, Address: backend.Addr().String(), Allow: modelList, NoHealthCheck: true, Hold: testHold},
			}
		})
		n.caller = n.addCaller(n.links.attach, func(tn *testNode) {
			tn.cfg.Dead.Keep = time.Minute
			tn.cfg.Forwards[0].Allow = modelList
		})
		n.settle()
		for _, tn := range []*testNode{n.provider, n.caller} {
			testutil.NoError(nw.t, n.founder.SetRoles(nw.t.Context(), node.Grant{Peer: tn.ID(), Roles: modelRole}))
		}
		n.converge()
		f(n)
	})
}

// A backendConn applies the fields delivered and oneReply of its network.
type backendConn struct {
	net.Conn
	network *heldNetwork
}

func (c backendConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.network.delivered.Add(int64(n))
	if c.network.oneReply.Load() {
		c.network.advance(replyDelay)
		return n, io.EOF
	}
	return n, err
}

// A halfClosing connection accepts a half-close, which the in-memory network cannot pass on.
type halfClosing struct{ net.Conn }

func (halfClosing) CloseWrite() error { return nil }

// allowHalfClose keeps a node from closing its connection to a backend that has yet to send its one reply.
func (n *heldNetwork) allowHalfClose(tn *testNode) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		if err == nil && n.oneReply.Load() && hostPart(address) == "127.0.0.1" {
			c = halfClosing{c}
		}
		return c, err
	}
}

// editRoute reloads the provider with a changed route.
func (n *heldNetwork) editRoute(change func(*config.Rule)) {
	n.provider.cfg.Routes = slices.Clone(n.provider.cfg.Routes)
	change(&n.provider.cfg.Routes[0])
	n.provider.reload(n.provider.cfg)
}

// expectServed checks how many connections the backend has.
func (n *heldNetwork) expectServed(when string, want int) {
	n.t.Helper()
	if got := int(n.served.Load()); got != want {
		n.t.Errorf("%s, the backend has %d connections, want %d", when, got, want)
	}
}

// Sessions outlast five minutes without either end, dead.keep and the removal of the option, and both ends say that
// they are waiting. A tunnel on a shared connection is not held.
func TestHoldOutlastsALongOutage(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for _, end := range []string{"provider", "caller"} {
		t.Run(end, func(t *testing.T) {
			runHeld(t, func(n *heldNetwork) {
				held, shared := n.openAll("forward", "dial of any"), n.openAll("dial by name")
				n.cut(5*time.Minute, map[string]*testNode{"provider": n.provider, "caller": n.caller}[end])
				n.expectEnded(shared, patience.Limit-2*time.Second, patience.Limit+2*time.Second)
				n.editRoute(func(p *config.Rule) { p.Hold = 0 })
				n.advance(3 * time.Minute)
				n.expectServed("during the outage", len(held))

				for tn, peer := range map[*testNode]*testNode{n.caller: n.provider, n.provider: n.caller} {
					waiting := tn.adminSnapshot().Waiting
					if len(waiting) != len(held) {
						n.t.Fatalf("%s lists %+v as waiting, want %d entries", tn.name, waiting, len(held))
					}
					if w := waiting[0]; w.Peer != peer.ID() || w.Name != peer.name || w.Service != "echo" || w.Sessions != 1 || w.Until.Sub(w.Since) != testHold {
						n.t.Errorf("%s lists %+v as waiting", tn.name, w)
					}
				}

				n.advance(time.Minute)
				n.expectWorking(held)
				if waiting := slices.Concat(n.caller.adminSnapshot().Waiting, n.provider.adminSnapshot().Waiting); len(waiting) > 0 {
					n.t.Errorf("after the outage, %+v is waiting", waiting)
				}
			})
		})
	}
}

// Either end is suspended, and its link is dead. When it wakes, its old heartbeat must not make the other end give up.
func TestHoldOutlastsSleep(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, end := range []string{"provider", "caller"} {
		for _, length := range []time.Duration{20 * time.Second, 65 * time.Second, 80 * time.Second, 4 * time.Minute} {
			t.Run(fmt.Sprint(end, " ", length), func(t *testing.T) {
				runHeld(t, func(n *heldNetwork) {
					sleeper := map[string]*testNode{"provider": n.provider, "caller": n.caller}[end]
					sessions := n.openAll("forward")
					n.cut(length, sleeper)
					wake := n.links.freeze(sleeper)
					n.advance(length)
					wake()
					n.expectWorking(sessions)
					n.advance(20 * time.Second)
					n.expectWorking(sessions)
				})
			})
		}
	}
}

// The client sends a request and half-closes, and the backend replies and closes while the caller is away. The reply is held
// like an open session: it arrives afterward, unless the caller has lost access meanwhile.
func TestHoldKeepsTheLastReply(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for _, losesAccess := range []bool{false, true} {
		t.Run(fmt.Sprint("loses access ", losesAccess), func(t *testing.T) {
			runHeld(t, func(n *heldNetwork) {
				const request = "request"
				n.oneReply.Store(true)
				conn := testutil.Must(n.tunnels(n.caller)["dial of any"](n.t.Context()))
				defer conn.Close()
				testutil.Must(io.WriteString(conn, request))
				testutil.NoError(n.t, conn.(interface{ CloseWrite() error }).CloseWrite())

				n.advance(time.Second)
				n.cut(3*time.Minute, n.caller)
				n.advance(time.Minute)
				n.expectServed("after the reply", 0)
				if waiting := n.provider.adminSnapshot().Waiting; len(waiting) != 1 {
					n.t.Errorf("the provider lists %+v as waiting, want one entry", waiting)
				}

				want := request
				if losesAccess {
					want = ""
					n.editRoute(func(p *config.Rule) { p.Allow = node.Allow("role:other") })
				}
				reply, err := io.ReadAll(conn)
				if string(reply) != want || (err != nil) != losesAccess {
					n.t.Errorf("got the reply %q and the error %v, want %q", reply, err, want)
				}

				n.advance(time.Second)
				if running := n.provider.parts.Services.Calls.Running(inflight.Server); running != 0 {
					n.t.Errorf("the provider still counts %d calls", running)
				}
			})
		})
	}
}

// What ends a held session whose caller has been away for two minutes, and when.
func TestWhatEndsAHeldSession(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for name, act := range map[string]func(n *heldNetwork){
		"its hold": func(n *heldNetwork) {
			n.advance(testHold - 2*time.Minute - 3*time.Second)
			n.expectServed("just before the hold has passed", 1)
			n.expectEnded(n.sessions, 0, 4*time.Second)
		},
		"the provider's eviction": func(n *heldNetwork) {
			ctx, cancel := context.WithTimeout(n.t.Context(), 10*time.Second)
			defer cancel()
			_ = n.founder.Evict(ctx, n.provider.ID(), "retired") // it reports that the caller is absent
			n.advance(20 * time.Second)
		},
		"a drain": func(n *heldNetwork) { n.editRoute(func(p *config.Rule) { p.Drain = true }) },
		"a stop": func(n *heldNetwork) {
			began := time.Now()
			stopped := n.provider.parts
			n.provider.stop()
			losses := testutil.Must(stopped.AwaitLosses(n.t.Context()))
			if took := time.Since(began); took > 5*time.Second || losses.Absent != 1 {
				n.t.Errorf("the stop took %s and reported %+v, want one absent session", took, losses)
			}
		},
		"forget": func(n *heldNetwork) {
			testutil.Must(n.founder.parts.Queries.Forget(n.t.Context(), []pki.ID{n.caller.ID()}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runHeld(t, func(n *heldNetwork) {
				n.openAll("forward")
				n.cut(never, n.caller)
				n.advance(2 * time.Minute)
				n.expectServed("before", 1)
				act(n)
				n.advance(3 * time.Second)
				n.expectServed("afterward", 0)
			})
		})
	}
}

// The client quits during an outage, so the caller has nothing to resume. The provider must not hold the session for long
// once that caller is back.
func TestHoldEndsWhenTheCallerReturnsWithoutTheSession(t *testing.T) {
	testenv.Long(t)
	runHeld(t, func(n *heldNetwork) {
		ctx, quit := context.WithCancel(n.t.Context())
		tunnel, _, err := n.caller.parts.Services.Tunnel(ctx, proxy.Target{Service: "echo"})
		testutil.NoError(n.t, err)
		defer tunnel.Close()
		n.cut(2*time.Minute, n.caller)
		n.advance(10 * time.Second)
		quit()
		n.advance(110 * time.Second)
		n.expectServed("at the end of the outage", 1)
		n.advance(3 * time.Minute)
		n.expectServed("three minutes later", 0)
	})
}

func TestProviderHoldsFewConnectionsOfAMember(t *testing.T) {
	testenv.Long(t)
	runHeld(t, func(n *heldNetwork) {
		const connections = patience.MaxHeld + 3
		for i := range connections {
			n.open(fmt.Sprint("session ", i), n.tunnels(n.caller)["forward"], time.Second)
			n.caller.parts.Self.Member().Pool.Redial(n.provider.ID()) // the next one gets its own connection
			n.advance(100 * time.Millisecond)
		}
		n.cut(2*time.Minute, n.caller)
		dials := n.caller.parts.Self.Member().Registry.Traffic().Dialled
		n.advance(time.Minute)
		n.expectServed("before the usual limit", connections)
		n.advance(30 * time.Second)
		n.expectServed("after it", patience.MaxHeld)

		n.advance(time.Minute)
		if open := slices.DeleteFunc(slices.Clone(n.sessions), func(s *session) bool { return s.ended.Load() != nil }); len(open) != patience.MaxHeld {
			n.t.Errorf("%d sessions have survived, want %d", len(open), patience.MaxHeld)
		}
		if dials = n.caller.parts.Self.Member().Registry.Traffic().Dialled - dials; dials > 2*connections {
			n.t.Errorf("the caller made %d handshakes for %d connections", dials, connections)
		}
	})
}

// One end of a held session is cut off or asleep for minutes, while the other end loses its access without learning of
// it. At first, they reach only each other. No byte may pass, not even one that was sent before, until the returning end
// has fetched the removal.
func TestReturningEndCatchesUpBeforeItResumes(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, returning := range []string{"provider", "caller"} {
		for _, absence := range []string{"cut off", "asleep"} {
			for _, removal := range []string{"eviction", "role"} {
				t.Run(returning+" "+absence+" "+removal, func(t *testing.T) {
					runHeld(t, func(n *heldNetwork) {
						n.checkReturn(returning == "provider", absence == "asleep", removal == "eviction")
					})
				})
			}
		}
	}
}

func (n *heldNetwork) checkReturn(providerReturns, asleep, evict bool) {
	away, victim := &removalMember{testNode: n.provider}, &removalMember{testNode: n.caller}
	if !providerReturns {
		away, victim = victim, away
	}
	conn := testutil.Must(n.tunnels(n.caller)["forward"](n.t.Context()))
	defer conn.Close()
	_, _ = conn.Write([]byte{1})
	testutil.Must(conn.Read(make([]byte, 1)))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, conn)
	}()

	// A sleeper keeps its sockets, in which the victim's data waits. A sleeping caller has no reader for its client.
	wake := func() {}
	if asleep {
		n.links.isolate(away, victim)
		wake = n.links.freeze(away.testNode)
		defer wake()
	} else {
		n.links.isolate(away)
		n.links.isolate(victim)
	}
	n.advance(time.Second)
	if providerReturns {
		_, _ = conn.Write([]byte("sent during the absence"))
	}

	ctx, cancel := context.WithTimeout(n.t.Context(), 20*time.Second)
	defer cancel()
	if evict {
		_ = n.founder.Evict(ctx, victim.ID(), "stolen") // it reports that the others are absent
	} else {
		_ = n.founder.SetRoles(ctx, node.Grant{Peer: victim.ID()})
	}
	n.advance(3 * time.Minute)
	n.expectServed("before the return", 1)

	n.links.isolate(away, victim)
	_, _ = conn.Write([]byte("sent at the return"))
	n.advance(time.Millisecond)
	wake()
	n.caller.parts.Self.Member().Registry.RetryWaiting(pki.ID{})
	n.advance(3 * time.Second)
	n.links.reconnect(away, victim)
	n.advance(30 * time.Second)

	if got := n.delivered.Load() - 1; got > 0 {
		n.t.Errorf("the backend got %d bytes after the removal", got)
	}
	select {
	case <-ended:
	default:
		n.t.Error("the client's connection is still open")
	}
}

// A forward on members:PORT names its provider, and yet the route holds its sessions.
func TestHoldAppliesToMemberAddresses(t *testing.T) {
	testenv.Medium(t)
	runHeld(t, func(n *heldNetwork) {
		bind := n.caller.bind
		n.caller.bind = func(address string) (net.Listener, error) {
			if strings.HasPrefix(address, "127.") {
				return n.net.Host(hostPart(address)).Listen(address)
			}
			return bind(address)
		}
		n.caller.cfg.Forwards = []config.Rule{{Service: "echo", Protocol: config.ProtocolTCP, Address: "members:7", Allow: modelList}}
		n.caller.reload(n.caller.cfg)
		n.settle()

		address := sockets.MemberAddress(n.provider.ID()).String() + ":7"
		dial := func(ctx context.Context) (net.Conn, error) { return n.net.Host("127.0.0.1").Dial(ctx, address) }
		held := []*session{n.open("member address", dial, time.Second)}
		n.cut(3*time.Minute, n.caller)
		n.advance(4 * time.Minute)
		n.expectWorking(held)
	})
}
