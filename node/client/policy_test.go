package client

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

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// channel is a fake gRPC ClientConn whose connections change state only when the test says so. mu guards it and its
// subs.
type channel struct {
	balancer.ClientConn
	mu    sync.Mutex
	state balancer.State
	subs  []*sub
	loans map[pki.ID]int
	full  bool
	tier  int // number of peers per tier
}

// sub is one connection to one address.
type sub struct {
	balancer.SubConn
	channel *channel
	peer    pki.ID
	listen  func(balancer.SubConnState)
	wanted  bool // Connect was called
	state   connectivity.State
	dropped bool
}

func (c *channel) NewSubConn(addresses []resolver.Address, o balancer.NewSubConnOptions) (balancer.SubConn, error) {
	id, ok := Expected(addresses[0].Attributes)
	if !ok {
		return nil, errors.New("nobody is expected there")
	}
	s := &sub{channel: c, peer: id, listen: o.StateListener}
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

func (s *sub) Connect() {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	s.wanted = true
}

func (s *sub) Shutdown() {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	s.dropped = true
}

// become moves the connection to a state, and waits until the policy has reacted.
func (s *sub) become(state connectivity.State) {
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
	live := slices.DeleteFunc(slices.Clone(c.subs), func(s *sub) bool { return s.dropped })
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
		s.become(connectivity.Connecting)
	case state == connectivity.Connecting && random.IntN(3) == 0:
		s.become(connectivity.TransientFailure)
	case state == connectivity.Connecting:
		s.become(connectivity.Ready)
	case state == connectivity.TransientFailure && random.IntN(2) == 0, state == connectivity.Ready && random.IntN(4) == 0:
		s.become(connectivity.Idle)
	}
}

// first returns the first peer in order that has a ready connection.
func (c *channel) first(order []pki.ID) (pki.ID, bool) {
	for _, id := range order {
		if slices.ContainsFunc(c.subs, func(s *sub) bool { return !s.dropped && s.peer == id && s.state == connectivity.Ready }) {
			return id, true
		}
	}
	return pki.ID{}, false
}

// A fakeLease is a slot in the node's set of client connections. The channel counts them in loans.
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
	l.channel.loans[l.id]--
}

func (c *channel) Serving(string) []gossip.Place  { return nil }
func (c *channel) OrderReplaced() <-chan struct{} { return nil }
func (c *channel) Stopped() <-chan struct{}       { return nil }
func (c *channel) Lend(id pki.ID, _ []string, _ func()) (Loan, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full {
		return nil, errors.New("the client set is full")
	}
	c.loans[id]++
	return fakeLease{c, id}, nil
}

// setOrder gives the policy a query order. All peers have the same address, which real peers may have too.
func (c *channel) setOrder(p balancer.Balancer, order []pki.ID) {
	n := &resolution{node: c, none: errors.New("nobody serves it")}
	for i, id := range order {
		n.targets = append(n.targets, target{Target: balance.Target{ID: id, Tier: i / c.tier, RTT: time.Millisecond}, name: fmt.Sprint("n", id[0]), addresses: []string{"10.0.0.1:1"}})
	}
	if err := p.UpdateClientConnState(balancer.ClientConnState{ResolverState: resolver.State{Attributes: attributes.New(resolutionKey{}, n)}}); err != nil {
		panic(err)
	}
	synctest.Wait()
}

func newChannel(tier int) (*channel, balancer.Balancer) {
	c := &channel{loans: map[pki.ID]int{}, tier: tier}
	return c, policyBuilder{}.Build(c, balancer.BuildOptions{})
}

// Whatever connections do and however the order changes, calls go to the first tier that has a connected peer. They wait
// while a peer may still connect, and fail when none can. Peers outside the order have no connection, and every lease is
// returned.
func TestPolicyFollowsTheOrder(t *testing.T) {
	for seed := range uint64(40) {
		testutil.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 9))
			c, p := newChannel(int(1 + seed%3))
			var order []pki.ID
			for step := range 300 {
				switch random.IntN(12) {
				case 0:
					order = nil
					for _, i := range random.Perm(6)[:random.IntN(7)] {
						order = append(order, pki.ID{byte(i + 1)})
					}
					c.setOrder(p, order)
				case 1:
					time.Sleep(time.Duration(random.Int64N(int64(2 * idleTimeout))))
				case 2:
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
			p.Close()
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			for id, n := range c.loans {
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
	id, connected := c.first(order)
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
		tier := func(id pki.ID) int { return slices.Index(order, id) / c.tier }
		if got := r.SubConn.(*sub); !connected || tier(got.peer) != tier(id) {
			return fmt.Sprintf("picked %v, first is %v (%t)", got.peer, id, connected)
		}
	case connected:
		return fmt.Sprintf("%v although %v is connected", err, id)
	case errors.Is(err, balancer.ErrNoSubConnAvailable) == (state.ConnectivityState == connectivity.TransientFailure):
		return fmt.Sprintf("%v in state %s", err, state.ConnectivityState)
	}
	return ""
}

// checkConnections describes a connection or lease that must not exist, or returns "". The caller holds mu.
func (c *channel) checkConnections(order []pki.ID) string {
	for _, s := range c.subs {
		if !s.dropped && !slices.Contains(order, s.peer) {
			return fmt.Sprintf("a connection to %v, which is not in the order", s.peer)
		}
	}
	for id, n := range c.loans {
		if n < 0 || n > 1 {
			return fmt.Sprintf("%d leases are held for %v", n, id)
		}
	}
	return ""
}

// ready returns a channel with n peers, one per tier, that is connected to the first.
func ready(n int) *channel {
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
		// made checks the connections created so far. In want, "a+" is an open connection to a, and "a-" one that was
		// shut down.
		made := func(when, want string) []*sub {
			t.Helper()
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			got := ""
			for _, s := range c.subs {
				got += map[pki.ID]string{a: "a", b: "b"}[s.peer] + map[bool]string{true: "-", false: "+"}[s.dropped]
			}
			if got != want {
				t.Fatalf("%s: got connections %s, want %s", when, got, want)
			}
			return c.subs
		}
		c.setOrder(p, []pki.ID{a, b})
		made("the first call", "a+")[0].become(connectivity.Connecting)
		time.Sleep(balance.HeadStart + time.Millisecond)
		subs := made("the head start is over", "a+b+")
		subs[1].become(connectivity.Connecting)
		subs[1].become(connectivity.Ready)
		subs[0].become(connectivity.Ready)
		time.Sleep(2*idleTimeout + time.Millisecond)
		made("the second connection is idle", "a+b-")
		c.setOrder(p, []pki.ID{b, a})
		made("another order, and no call", "a+b-")
		pick(t, c.picker())
		made("a call", "a+b-b+")
		p.Close()
	})
}

// call makes a call whose result comes from ends, and returns the peer that was picked and that result.
func (c *channel) call(t *testing.T, ends func(pki.ID) error) (pki.ID, error) {
	t.Helper()
	synctest.Wait()
	r, err := c.picker().Pick(balancer.PickInfo{Ctx: context.Background()})
	if errors.Is(err, balancer.ErrNoSubConnAvailable) {
		c.connect()
		return c.call(t, ends)
	}
	if err != nil {
		t.Fatal(err)
	}
	id := r.SubConn.(*sub).peer
	err = ends(id)
	r.Done(balancer.DoneInfo{Err: err, BytesSent: true, BytesReceived: status.Code(err) != codes.DeadlineExceeded})
	c.connect()
	return id, err
}

// connect completes all connections that the policy has requested.
func (c *channel) connect() {
	synctest.Wait()
	for _, s := range slices.Clone(c.subs) {
		if s.wanted && !s.dropped && s.state == connectivity.Idle {
			s.become(connectivity.Connecting)
			s.become(connectivity.Ready)
		}
	}
}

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
		c, p := newChannel(6)
		defer p.Close()
		c.setOrder(p, peers(8))
		succeed := func(pki.ID) error { return nil }
		c.call(t, succeed)
		if len(c.subs) != 1 {
			t.Errorf("got %d connections for one call, want 1", len(c.subs))
		}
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
			if n != 100/balance.MinWidth || id[0] > 6 {
				t.Errorf("%d calls went to %v, want equal shares within the nearest group", n, id)
			}
		}
	})
}

// A failing peer gets only an occasional probe, and regains its share once it recovers. If all peers fail, all are
// called.
func TestFailingPeerIsAvoided(t *testing.T) {
	for tier := 1; tier <= 3; tier++ {
		for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded} {
			testutil.Bubble(t, func(t *testing.T) {
				c, p := newChannel(tier)
				defer p.Close()
				all := peers(3)
				c.setOrder(p, all)
				// count makes a call every 10 ms, and returns the number of failures and the calls per peer.
				count := func(long time.Duration, bad ...pki.ID) (failed int, called map[pki.ID]int) {
					called = map[pki.ID]int{}
					for end := time.Now().Add(long); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
						id, err := c.call(t, func(id pki.ID) error {
							if slices.Contains(bad, id) {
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
				count(time.Second)
				if failed, called := count(20*time.Second, all[0]); failed == 0 || failed > 8 {
					t.Errorf("%s, tiers of %d: %d calls failed, want 1 to 8; calls per peer: %v", code, tier, failed, called)
				}
				count(idleTimeout)
				if failed, called := count(time.Second); failed > 0 || called[all[0]] < 100/tier-1 {
					t.Errorf("%s, tiers of %d: the recovered peer did not regain its share; calls per peer: %v", code, tier, called)
				}
				if _, called := count(20*time.Second, all...); len(called) != 3 {
					t.Errorf("%s, tiers of %d: with all peers failing, got calls to %v, want all three", code, tier, called)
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
			r, err := picker.Pick(balancer.PickInfo{Ctx: WithPicked(context.Background(), func(id pki.ID) { called = id })})
			if err != nil {
				t.Error(err)
				return
			}
			r.Done(balancer.DoneInfo{BytesSent: true, Err: status.Error(codes.Unavailable, "bad")})
		}()
		c.setOrder(p, peers(3))
		synctest.Wait()
		if called != peers(1)[0] {
			t.Errorf("WithPicked reported %v, want the first peer", called)
		}
	})
}

func (c *channel) picker() balancer.Picker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.Picker
}

func TestPickAllocatesNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := ready(256).picker()
		if n := testing.AllocsPerRun(1000, func() { pick(t, p) }); n != 0 {
			t.Errorf("got %v allocations per pick, want 0", n)
		}
	})
}

func BenchmarkPick(b *testing.B) {
	for _, n := range []int{1, 16, 256} {
		b.Run(fmt.Sprintf("peers=%d", n), func(b *testing.B) {
			var c *channel
			testutil.Bubble(new(testing.T), func(*testing.T) { c = ready(n) })
			b.ReportAllocs()
			p := c.picker()
			for b.Loop() {
				pick(b, p)
			}
		})
	}
}

func pick(t testing.TB, p balancer.Picker) {
	r, err := p.Pick(balancer.PickInfo{Ctx: context.Background(), FullMethodName: "/pkg.Service/Method"})
	if err != nil {
		t.Fatal(err)
	}
	r.Done(balancer.DoneInfo{BytesSent: true})
}
