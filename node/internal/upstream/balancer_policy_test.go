package upstream

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// channel is a fake gRPC ClientConn whose connections change state only when the test says so. mu guards it and its
// subs.
type channel struct {
	balancer.ClientConn
	ProviderSource // only the methods that the policy calls are defined
	mu             sync.Mutex
	state          balancer.State
	subs           []*subConn
	leases         map[pki.ID]int
	full           bool // Lend fails, as if the connection pool had no free slot
	peersPerTier   int
}

// A subConn is one connection to one address.
type subConn struct {
	balancer.SubConn
	channel  *channel
	peer     pki.ID
	listen   func(balancer.SubConnState)
	wanted   bool // Connect was called
	state    connectivity.State
	shutDown bool
}

func (c *channel) NewSubConn(addresses []resolver.Address, o balancer.NewSubConnOptions) (balancer.SubConn, error) {
	to, ok := inflight.EndpointOf(addresses[0].Attributes)
	if !ok {
		return nil, errors.New("nobody is expected there")
	}
	s := &subConn{channel: c, peer: to.Peer, listen: o.StateListener}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subs = append(c.subs, s)
	return s, nil
}

func (c *channel) UpdateState(s balancer.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = s
}

func (s *subConn) Connect() {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	s.wanted = true
}

func (s *subConn) Shutdown() {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	s.shutDown = true
}

// setState moves the connection to a state, and waits until the policy has reacted.
func (s *subConn) setState(state connectivity.State) {
	s.channel.mu.Lock()
	s.state = state
	if state == connectivity.Connecting {
		s.wanted = false
	}
	s.channel.mu.Unlock()
	u := balancer.SubConnState{ConnectivityState: state}
	if state == connectivity.TransientFailure {
		u.ConnectionError = errors.New("refused")
	}
	s.listen(u)
	synctest.Wait()
}

// step advances one random connection: a new one connects or fails, and an established one may break.
func (c *channel) step(random *rand.Rand) {
	c.mu.Lock()
	live := slices.DeleteFunc(slices.Clone(c.subs), func(s *subConn) bool { return s.shutDown })
	c.subs = live
	c.mu.Unlock()
	if len(live) == 0 {
		return
	}
	s := live[random.IntN(len(live))]
	c.mu.Lock()
	state, wanted := s.state, s.wanted
	c.mu.Unlock()
	switch {
	case state == connectivity.Idle && wanted:
		s.setState(connectivity.Connecting)
	case state == connectivity.Connecting && random.IntN(3) == 0:
		s.setState(connectivity.TransientFailure)
	case state == connectivity.Connecting:
		s.setState(connectivity.Ready)
	case state == connectivity.TransientFailure && random.IntN(2) == 0, state == connectivity.Ready && random.IntN(4) == 0:
		s.setState(connectivity.Idle)
	}
}

// firstReady returns the first peer in order that has a ready connection.
func (c *channel) firstReady(order []pki.ID) (pki.ID, bool) {
	for _, id := range order {
		if slices.ContainsFunc(c.subs, func(s *subConn) bool { return !s.shutDown && s.peer == id && s.state == connectivity.Ready }) {
			return id, true
		}
	}
	return pki.ID{}, false
}

// A fakeLease is a slot in the node's set of client connections. The channel counts them in leases.
type fakeLease struct {
	channel *channel
	id      pki.ID
}

func (fakeLease) Begin()                  {}
func (fakeLease) End(error, bool)         {}
func (fakeLease) Note(connectivity.State) {}
func (l fakeLease) Return() {
	l.channel.mu.Lock()
	defer l.channel.mu.Unlock()
	l.channel.leases[l.id]--
}

func (fakeLease) KeepPaths(paths []string) []string { return paths }

func (*channel) Caller() patience.Caller            { return patience.Impatient }
func (*channel) Credentials() (string, []byte)      { return "", nil }
func (*channel) Track(func() balance.Report) func() { return func() {} }
func (*channel) Partial() bool                      { return false }
func (*channel) Widen()                             {}

func (*channel) Settled() <-chan struct{} {
	settled := make(chan struct{})
	close(settled)
	return settled
}

func (c *channel) Lend(id pki.ID, _ []string, _ func()) (Lease, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full {
		return nil, errors.New("the client set is full")
	}
	c.leases[id]++
	return fakeLease{c, id}, nil
}

// setOrder gives the policy a query order. All peers have the same address, which real peers may have too.
func (c *channel) setOrder(p balancer.Balancer, order []pki.ID) {
	n := &resolution{source: c, none: errors.New("nobody serves it")}
	for i, id := range order {
		n.peers = append(n.peers, peer{
			Target:    balance.Target{ID: id, Tier: i / c.peersPerTier, RTT: time.Millisecond},
			name:      fmt.Sprint("n", id[0]),
			addresses: []string{"10.0.0.1:1"},
		})
	}
	if err := p.UpdateClientConnState(balancer.ClientConnState{ResolverState: resolver.State{Attributes: attributes.New(resolutionKey{}, n)}}); err != nil {
		panic(err)
	}
	synctest.Wait()
}

// newChannel returns a fake channel and the policy that drives it. Each latency group will have peersPerTier peers.
func newChannel(peersPerTier int) (*channel, balancer.Balancer) {
	c := &channel{leases: map[pki.ID]int{}, peersPerTier: peersPerTier}
	return c, policyBuilder{}.Build(c, balancer.BuildOptions{})
}

// Whatever connections do and however the order changes, calls go to the first tier that has a connected peer. They wait
// while a peer may still connect, and fail when none can. Peers outside the order have no connection, and every lease is
// returned. All peers have the same address here, because a member that advertises another's must not replace it or
// receive its calls.
// Such a member only makes nodes waste connection attempts, until they mark it unreachable.
func TestPolicyFollowsTheOrder(t *testing.T) {
	for seed := range uint64(40) {
		testutil.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 9))
			c, p := newChannel(int(1 + seed%3))
			var order []pki.ID
			for step := range 300 {
				switch random.IntN(12) {
				case 0: // a new order of 0 to 6 peers
					order = nil
					for _, i := range random.Perm(6)[:random.IntN(7)] {
						order = append(order, pki.ID{byte(i + 1)})
					}
					c.setOrder(p, order)
				case 1: // time passes, perhaps enough for idle connections to close
					time.Sleep(time.Duration(random.Int64N(int64(2 * idleTimeout))))
				case 2: // the node's connection pool fills up, or has capacity again
					c.mu.Lock()
					c.full = !c.full
					c.mu.Unlock()
				default:
					c.step(random)
				}
				synctest.Wait()
				if msg := c.checkPick(order); msg != "" {
					t.Fatalf("seed %d, step %d: %s", seed, step, msg)
				}
			}
			// Closing the policy must return every lease.
			p.Close()
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			for id, n := range c.leases {
				if n != 0 {
					t.Errorf("seed %d: %d leases for %v were not returned", seed, n, id)
				}
			}
		})
	}
}

// checkPick makes a pick and describes what is wrong with it or with the connections, or returns "".
func (c *channel) checkPick(order []pki.ID) string {
	c.mu.Lock()
	msg := c.checkConnections(order)
	id, connected := c.firstReady(order)
	state := c.state
	c.mu.Unlock()
	if msg != "" || state.Picker == nil {
		return msg
	}
	r, err := state.Picker.Pick(balancer.PickInfo{Ctx: context.Background()})
	synctest.Wait()
	switch {
	case err == nil:
		r.Done(balancer.DoneInfo{BytesSent: true})
		tierOf := func(id pki.ID) int { return slices.Index(order, id) / c.peersPerTier }
		if got := r.SubConn.(*subConn); !connected || tierOf(got.peer) != tierOf(id) {
			return fmt.Sprintf("picked %v, first is %v (%t)", got.peer, id, connected)
		}
	case connected:
		return fmt.Sprintf("%v although %v is connected", err, id)
	case errors.Is(err, balancer.ErrNoSubConnAvailable) == (state.ConnectivityState == connectivity.TransientFailure):
		// The call must fail in the state TransientFailure, and wait in any other.
		return fmt.Sprintf("%v in state %s", err, state.ConnectivityState)
	}
	return ""
}

// checkConnections describes a connection or lease that must not exist, or returns "". The caller holds mu.
func (c *channel) checkConnections(order []pki.ID) string {
	for _, s := range c.subs {
		if !s.shutDown && !slices.Contains(order, s.peer) {
			return fmt.Sprintf("a connection to %v, which is not in the order", s.peer)
		}
	}
	for id, n := range c.leases {
		if n < 0 || n > 1 {
			return fmt.Sprintf("%d leases are held for %v", n, id)
		}
	}
	return ""
}

// connectedChannel returns a channel with n peers, one per tier, that is connected to the first.
func connectedChannel(n int) *channel {
	c, p := newChannel(1)
	c.setOrder(p, peers(n))
	c.connect()
	return c
}

// The policy connects to one peer, and to the next only when the head start of the first has passed.
func TestConnectionsAreLazy(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p := newChannel(1)
		a, b := pki.ID{1}, pki.ID{2}
		// expectConns checks the connections created so far. In want, "a+" is an open connection to a, and "a-" one that was
		// shut down.
		expectConns := func(when, want string) []*subConn {
			t.Helper()
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			got := ""
			for _, s := range c.subs {
				got += map[pki.ID]string{a: "a", b: "b"}[s.peer] + map[bool]string{true: "-", false: "+"}[s.shutDown]
			}
			if got != want {
				t.Fatalf("%s: got connections %s, want %s", when, got, want)
			}
			return c.subs
		}
		c.setOrder(p, []pki.ID{a, b})
		// The connection to a hangs in the state Connecting, so b is dialed after the head start.
		expectConns("the first call", "a+")[0].setState(connectivity.Connecting)
		time.Sleep(balance.HeadStart + time.Millisecond)
		subs := expectConns("the head start is over", "a+b+")
		// Both connect. Only a is needed, so the connection to b is closed once it has been idle.
		subs[1].setState(connectivity.Connecting)
		subs[1].setState(connectivity.Ready)
		subs[0].setState(connectivity.Ready)
		time.Sleep(2*idleTimeout + time.Millisecond)
		expectConns("the second connection is idle", "a+b-")
		// When b becomes the nearest, it is dialed again, but only once there is a call.
		c.setOrder(p, []pki.ID{b, a})
		expectConns("another order, and no call", "a+b-")
		pick(t, c.picker())
		expectConns("a call", "a+b-b+")
		p.Close()
	})
}

// call makes one call, which ends with the error that resultAt returns for the picked peer. It completes any
// connections that the policy requests, and returns the peer and that error.
func (c *channel) call(t *testing.T, resultAt func(pki.ID) error) (pki.ID, error) {
	t.Helper()
	synctest.Wait()
	r, err := c.picker().Pick(balancer.PickInfo{Ctx: context.Background()})
	if errors.Is(err, balancer.ErrNoSubConnAvailable) {
		c.connect()
		return c.call(t, resultAt)
	}
	if err != nil {
		t.Fatal(err)
	}
	id := r.SubConn.(*subConn).peer
	err = resultAt(id)
	r.Done(balancer.DoneInfo{Err: err, BytesSent: true, BytesReceived: status.Code(err) != codes.DeadlineExceeded})
	c.connect()
	return id, err
}

// connect completes all connections that the policy has requested.
func (c *channel) connect() {
	synctest.Wait()
	for _, s := range slices.Clone(c.subs) {
		if s.wanted && !s.shutDown && s.state == connectivity.Idle {
			s.setState(connectivity.Connecting)
			s.setState(connectivity.Ready)
		}
	}
}

// peers returns n IDs. The first byte of each is its number, starting at 1.
func peers(n int) (ids []pki.ID) {
	for i := range n {
		ids = append(ids, pki.ID{byte(i + 1)})
	}
	return ids
}

// The first call opens one connection. Further calls are spread over some peers of the nearest group, and none goes
// farther.
func TestCallsAreSpreadOverTheNearest(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const nearest = 6 // peers 1 to 6 form the nearest group, and peers 7 and 8 a farther one
		c, p := newChannel(nearest)
		defer p.Close()
		c.setOrder(p, peers(8))
		succeed := func(pki.ID) error { return nil }
		c.call(t, succeed)
		if len(c.subs) != 1 {
			t.Errorf("got %d connections for one call, want 1", len(c.subs))
		}
		// Let the policy open its other connections before the shares are counted.
		for range 20 {
			c.call(t, succeed)
		}
		got := map[pki.ID]int{}
		for range 100 {
			id, _ := c.call(t, succeed)
			got[id]++
		}
		if len(got) != balance.MinWidth || len(c.subs) != balance.MinWidth {
			t.Errorf("got %d connections and calls to %v, want %d peers", len(c.subs), got, balance.MinWidth)
		}
		for id, n := range got {
			if n != 100/balance.MinWidth || id[0] > nearest {
				t.Errorf("%d calls went to %v, want equal shares within the nearest group", n, id)
			}
		}
	})
}

// A failing peer gets only an occasional probe, and regains its share once it recovers. If all peers fail, all are
// called.
func TestFailingPeerIsAvoided(t *testing.T) {
	for peersPerTier := 1; peersPerTier <= 3; peersPerTier++ {
		for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded} {
			testutil.Bubble(t, func(t *testing.T) {
				c, p := newChannel(peersPerTier)
				defer p.Close()
				all := peers(3)
				c.setOrder(p, all)
				// callFor makes a call every 10 ms, during which the failing peers return code. It returns the number
				// of failures and the calls per peer.
				callFor := func(duration time.Duration, failing ...pki.ID) (failed int, called map[pki.ID]int) {
					called = map[pki.ID]int{}
					for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
						id, err := c.call(t, func(id pki.ID) error {
							if slices.Contains(failing, id) {
								return status.Error(code, "bad")
							}
							return nil
						})
						called[id]++
						if err != nil {
							failed++
						}
					}
					return failed, called
				}
				callFor(time.Second) // opens the connections
				// The nearest peer fails. Of the 2,000 calls, it gets only those that eject it, and then a few probes.
				if failed, called := callFor(20*time.Second, all[0]); failed == 0 || failed > 8 {
					t.Errorf("%s, tiers of %d: %d calls failed, want 1 to 8; calls per peer: %v", code, peersPerTier, failed, called)
				}
				// The peer recovers. After a minute, it again gets its share of the 100 calls per second.
				callFor(idleTimeout)
				if failed, called := callFor(time.Second); failed > 0 || called[all[0]] < 100/peersPerTier-1 {
					t.Errorf("%s, tiers of %d: the recovered peer did not regain its share; calls per peer: %v",
						code, peersPerTier, called)
				}
				if _, called := callFor(20*time.Second, all...); len(called) != 3 {
					t.Errorf("%s, tiers of %d: with all peers failing, got calls to %v, want all three", code, peersPerTier, called)
				}
			})
		}
	}
}

// A call is picked and ends while the order changes, so that the race detector sees the state that they share.
func TestCallsWhileTheOrderChanges(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p := newChannel(3)
		defer p.Close()
		c.setOrder(p, peers(3))
		c.connect()
		picker := c.picker()
		var called pki.ID
		go func() {
			r, err := picker.Pick(balancer.PickInfo{Ctx: context.Background()})
			if err != nil {
				t.Error(err)
				return
			}
			called = r.SubConn.(*subConn).peer
			r.Done(balancer.DoneInfo{BytesSent: true, Err: status.Error(codes.Unavailable, "bad")})
		}()
		c.setOrder(p, peers(3))
		synctest.Wait()
		if called != peers(1)[0] {
			t.Errorf("picked %v, want the first peer", called)
		}
	})
}

// picker returns the picker that the policy has published last.
func (c *channel) picker() balancer.Picker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.Picker
}

// Picking a peer and ending the call do not allocate, even with many peers.
func TestPickAllocatesNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := connectedChannel(256).picker()
		if n := testing.AllocsPerRun(1000, func() { pick(t, p) }); n != 0 {
			t.Errorf("got %v allocations per pick, want 0", n)
		}
	})
}

func BenchmarkPick(b *testing.B) {
	for _, n := range []int{1, 16, 256} {
		b.Run(fmt.Sprintf("peers=%d", n), func(b *testing.B) {
			var c *channel
			testutil.Bubble(new(testing.T), func(*testing.T) { c = connectedChannel(n) })
			b.ReportAllocs()
			p := c.picker()
			for b.Loop() {
				pick(b, p)
			}
		})
	}
}

// pick picks a connection for one call, and ends the call without an error.
func pick(t testing.TB, p balancer.Picker) {
	r, err := p.Pick(balancer.PickInfo{Ctx: context.Background(), FullMethodName: "/pkg.Service/Method"})
	if err != nil {
		t.Fatal(err)
	}
	r.Done(balancer.DoneInfo{BytesSent: true})
}
