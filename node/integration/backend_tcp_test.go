package integration

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A placement is where a TCP backend runs, which decides what its node can see of it.
type placement string

const (
	sameHost   placement = "same host"
	throughNAT placement = "through NAT"  // the table never has its listener
	otherHost  placement = "another host" // the table does not cover it
	lostHost   placement = "a lost host"  // likewise, and connections hang while it is down
)

var placements = []placement{sameHost, throughNAT, otherHost, lostHost}

// A replica is a TCP backend that sends its number on each connection, and the node that routes to it.
type replica struct {
	*testNode
	number   byte
	at       placement
	down     atomic.Bool
	hidden   atomic.Bool  // it has moved behind NAT rules
	dials    atomic.Int32 // including those that fail
	accepted atomic.Int32
}

// configure gives a node a route to the replica.
func (r *replica) configure(tn *testNode) {
	const address = "127.0.0.1:9000"
	tn.cfg.Routes = []config.Rule{{Service: "db", Protocol: config.ProtocolTCP, Address: address, Allow: config.Allow("*")}}
	tn.editOptions = func(o *instance.Options) { o.Listeners = r.table }
	dialing(address, func(ctx context.Context, _ func() (net.Conn, error)) (net.Conn, error) { return r.connect(ctx) })(tn)
}

func (r *replica) table(addresses []netip.AddrPort) (sockets.Presence, netip.AddrPort) {
	switch {
	case r.at == sameHost && !r.down.Load() && !r.hidden.Load():
		return sockets.Present, addresses[0]
	case r.at == sameHost, r.at == throughNAT:
		return sockets.Absent, netip.AddrPort{}
	}
	return sockets.PresenceUnknown, netip.AddrPort{}
}

func (r *replica) connect(ctx context.Context) (net.Conn, error) {
	r.dials.Add(1)
	switch {
	case r.down.Load() && r.at == lostHost:
		<-ctx.Done()
		return nil, ctx.Err()
	case r.down.Load():
		return nil, fmt.Errorf("replica %d refuses the connection", r.number)
	}

	r.accepted.Add(1)
	ours, theirs := net.Pipe()
	go func() {
		_, _ = theirs.Write([]byte{r.number})
		_ = theirs.Close()
	}()
	return ours, nil
}

func (r *replica) reportsBackend() bool {
	return slices.ContainsFunc(admin.Findings(r.adminSnapshot()), func(f *adminpb.Finding) bool { return f.GetKind() == string(health.Backend) })
}

// A replicaSet is a TCP service, and a node with a forward to it.
type replicaSet struct {
	*testNetwork
	replicas []*replica
	caller   *testNode
}

// runReplicas runs f on a service with n replicas. The options apply to their nodes.
func runReplicas(t *testing.T, n int, at placement, f func(s *replicaSet), options ...func(*testNode)) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		s := &replicaSet{testNetwork: nw}
		s.caller = nw.startFounder(local, func(tn *testNode) {
			tn.cfg.Forwards = []config.Rule{{Service: "db", Protocol: config.ProtocolTCP, Address: "127.0.0.1:0", Allow: config.Allow("*")}}
		})
		nodes := []*testNode{s.caller}
		defer func() { stopAll(nodes) }()

		for i := range n {
			r := &replica{number: byte(i), at: at}
			r.testNode = nw.joinServer(i+1, s.caller, append([]func(*testNode){r.configure}, options...)...)
			s.replicas = append(s.replicas, r)
			nodes = append(nodes, r.testNode)
		}
		nw.waitFor(20*time.Second, "all replicas provide it", func() bool { return len(s.caller.Serving("db")) == n })
		nw.advance(5 * time.Second) // for the latency groups
		f(s)
	})
}

// connect makes one connection through the forward, and returns the replica that has answered, or nil.
func (s *replicaSet) connect() *replica {
	conn := testutil.Must(s.net.Host("127.0.0.1").Dial(context.Background(), s.caller.Info().Forwards[0]))
	defer conn.Close()

	var number [1]byte
	if _, err := io.ReadFull(conn, number[:]); err != nil {
		return nil
	}
	return s.replicas[number[0]]
}

// test runs an operator's test on a node, as g2g doctor does.
func (s *replicaSet) test(tn *testNode) {
	_, _, err := tn.parts.Services.Check(context.Background(), "")
	testutil.NoError(s.t, err)
}

// Once a backend has been found closed, no node connects to it: neither while it is closed, nor for ten minutes
// after it has opened. The first client then gets through.
func TestNoNodeConnectsToATCPBackendOnItsOwn(t *testing.T) {
	testenv.Medium(t)
	for _, at := range placements {
		t.Run(string(at), func(t *testing.T) {
			runReplicas(t, 1, at, func(s *replicaSet) {
				r := s.replicas[0]
				r.down.Store(true)
				s.test(r.testNode)
				s.test(s.caller)
				if s.connect() != nil || !r.reportsBackend() || s.caller.forwardFailure() != health.CauseBackend {
					t.Fatal("the closed backend was not reported by both nodes")
				}

				dials := r.dials.Load()
				s.advance(time.Minute)
				if offer := s.caller.adminSnapshot().Gossip.Peers[0].Offers[0]; !offer.Has(view.OfferUnhealthy | view.OfferDown) {
					t.Errorf("the caller has the offer %+v, want one whose backend is unhealthy", offer)
				}
				r.down.Store(false)
				s.advance(10 * time.Minute)
				if extra := r.dials.Load() - dials; extra != 0 {
					t.Errorf("got %d connections without a client, want 0", extra)
				}

				if s.connect() != r || r.accepted.Load() != 1 || r.reportsBackend() {
					t.Errorf("after one client, the backend has accepted %d connections; want 1, and no finding", r.accepted.Load())
				}
			})
		})
	}
}

// One of two backends stops and starts at random times. No client fails, none waits long once the failure is known, and
// the backend gets a connection within 5 s of its return.
func TestTCPBackendGetsItsShareAgain(t *testing.T) {
	testenv.Medium(t)
	const (
		pause    = 400 * time.Millisecond
		noticed  = 10 * time.Second
		recovery = 5 * time.Second
	)
	for seed, at := range placements {
		t.Run(string(at), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			runReplicas(t, 2, at, func(s *replicaSet) {
				clients := int32(0)
				connect := func(within time.Duration) *replica {
					s.advance(pause)
					clients++
					began := time.Now()
					r := s.connect()
					if took := time.Since(began); r == nil || took > within {
						t.Fatalf("a connection took %s and succeeded: %t; want a success within %s", took, r != nil, within)
					}
					return r
				}

				for _, longest := range []time.Duration{3 * time.Second, 20 * time.Second, 90 * time.Second} {
					r := s.replicas[random.IntN(2)]
					downtime := longest/2 + time.Duration(random.Int64N(int64(longest/2)))
					r.down.Store(true)
					for stopped := time.Now(); time.Since(stopped) < downtime; {
						if at == lostHost && time.Since(stopped) < noticed {
							connect(4 * time.Second)
						} else {
							connect(500 * time.Millisecond)
						}
					}

					r.down.Store(false)
					for started := time.Now(); connect(500*time.Millisecond) != r; {
						if time.Since(started) > recovery {
							t.Fatalf("after %s of downtime, the backend got no connection within %s", downtime, recovery)
						}
					}
				}

				if accepted := s.replicas[0].accepted.Load() + s.replicas[1].accepted.Load(); accepted != clients {
					t.Errorf("the backends have accepted %d connections for %d clients", accepted, clients)
				}
			})
		})
	}
}

// Routes that stay advertised while their backends are down cannot use up a connection's tries.
func TestTunnelFindsTheLastWorkingBackend(t *testing.T) {
	testenv.Medium(t)
	runReplicas(t, 7, otherHost, func(s *replicaSet) {
		for _, working := range s.replicas {
			for _, r := range s.replicas {
				r.down.Store(r != working)
			}
			if s.connect() != working {
				t.Errorf("a connection did not reach replica %d, the only one that works", working.number)
			}
			s.advance(3 * time.Second)
		}
	})
}

// The table shows that an idle backend has stopped and started, and answers tests and readiness probes, without a connection.
func TestTableOfListenersReplacesConnections(t *testing.T) {
	runReplicas(t, 1, sameHost, func(s *replicaSet) {
		r := s.replicas[0]
		for _, down := range []bool{true, false} {
			r.down.Store(down)
			s.waitFor(15*time.Second, "the caller learns of it", func() bool { return (len(s.caller.Serving("db")) == 0) == down })
			if r.reportsBackend() != down || r.readyWithBackends() == down {
				t.Errorf("down=%t: got a finding: %t, ready: %t", down, r.reportsBackend(), r.readyWithBackends())
			}
		}

		s.test(r.testNode)
		s.caller.expectChecks("db", "")
		if dials := r.dials.Load(); dials != 0 {
			t.Errorf("got %d connections, want 0", dials)
		}
	})
}

// A backend whose listener the node has seen gets connections again even if it returns behind NAT rules.
func TestTCPBackendReturnsUnseen(t *testing.T) {
	runReplicas(t, 2, sameHost, func(s *replicaSet) {
		r := s.replicas[0]
		r.down.Store(true)
		s.waitFor(20*time.Second, "the route is withdrawn", func() bool { return len(s.caller.Serving("db")) == 1 })

		r.hidden.Store(true)
		r.down.Store(false)
		s.waitFor(40*time.Second, "it gets a connection", func() bool { return s.connect() == r })
	})
}

// Where the table cannot tell, a readiness probe connects only while the backend is unconfirmed or down.
func TestReadinessProbeConnectsUntilConfirmed(t *testing.T) {
	runReplicas(t, 1, throughNAT, func(s *replicaSet) {
		r := s.replicas[0]
		probe := func(when string, wantReady bool, wantDials int32) {
			t.Helper()
			before := r.dials.Load()
			if ready := r.readyWithBackends(); ready != wantReady || r.dials.Load()-before != wantDials {
				t.Errorf("%s: got ready=%t after %d connections, want %t after %d", when, ready, r.dials.Load()-before, wantReady, wantDials)
			}
		}
		probe("at first", true, 1)
		probe("once confirmed", true, 0)

		r.down.Store(true)
		s.connect()
		probe("while down", false, 1)
		r.down.Store(false)
		probe("after the recovery", true, 1)
		probe("once confirmed again", true, 0)
	})
}

// Without health checks, only clients connect, and a closed port causes no finding and fails no test.
func TestClosedPortIsNormalWithoutHealthChecks(t *testing.T) {
	runReplicas(t, 1, sameHost, func(s *replicaSet) {
		r := s.replicas[0]
		r.down.Store(true)
		s.connect()
		s.advance(5 * time.Second)

		routes, _, err := r.parts.Services.Check(context.Background(), "")
		if err != nil || routes[0].Error != "" || r.reportsBackend() || !r.readyWithBackends() {
			t.Errorf("got the route %+v and the error %v; want no error, no finding and a ready node", routes, err)
		}
		s.caller.expectChecks("db", "")
		if dials := r.dials.Load(); dials != 1 {
			t.Errorf("got %d connections, want only the client's", dials)
		}
	}, func(tn *testNode) { tn.cfg.Routes[0].NoHealthCheck = true })
}
