package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// outcome is the result of one call through a forward.
type outcome struct {
	err error
	by  string // the ID of the peer that answered, or may have seen it; empty for none
}

// A callLoad makes a call each millisecond, and records the outcomes.
type callLoad struct {
	all   sync.WaitGroup
	mu    sync.Mutex
	calls map[string]outcome
}

// run starts n calls.
func (s *callLoad) run(nw *testNetwork, conn grpc.ClientConnInterface, n int) {
	if s.calls == nil {
		s.calls = map[string]outcome{}
	}
	for range n {
		s.mu.Lock()
		id := fmt.Sprint("call ", len(s.calls))
		s.calls[id] = outcome{}
		s.mu.Unlock()
		s.all.Go(func() {
			var head, trailer metadata.MD
			_, err := ask(context.Background(), conn, say, id, grpc.Header(&head), grpc.Trailer(&trailer))
			s.mu.Lock()
			defer s.mu.Unlock()
			s.calls[id] = outcome{err, strings.Join(append(head.Get("g2g-peer-id"), trailer.Get("g2g-peer-id")...), " and ")}
		})
		nw.advance(time.Millisecond)
	}
}

// check waits for the calls, and returns how many failed. No call may arrive twice, and only calls that went to the peer
// with the ID lost may fail. The keys of backends are the IDs of their peers.
func (s *callLoad) check(t *testing.T, lost string, backends map[string]*backend) (failed int) {
	t.Helper()
	s.all.Wait()
	arrived := map[string][]string{}
	for peer, b := range backends {
		for _, id := range b.all() {
			arrived[id] = append(arrived[id], peer)
		}
	}
	neverArrived := 0
	for id, o := range s.calls {
		switch at := arrived[id]; {
		case len(at) > 1:
			t.Errorf("%s was sent twice: to %v", id, at)
		case o.err == nil && !slices.Equal(at, []string{o.by}):
			t.Errorf("%s was answered by %q and arrived at %v", id, o.by, at)
		case o.err != nil:
			failed++
			arrivedElsewhere := len(at) == 1 && at[0] != lost
			if status.Code(o.err) != codes.Unavailable || o.by != lost || arrivedElsewhere {
				t.Errorf("%s: got %v via %q, arrived at %v; want only Unavailable from the lost peer", id, o.err, o.by, at)
			}
			if len(at) == 0 {
				neverArrived++
			}
		}
	}
	t.Logf("%d of %d calls failed; %d of these had arrived at the backend, the others were on their way", failed, len(s.calls),
		failed-neverArrived)
	return failed
}

// runWithTwoProviders runs f with a connection to a forward whose service has two providers, first and second in query
// order.
func runWithTwoProviders(t *testing.T, f func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b0, b1 := nw.backend(), nw.backend()
		n0 := nw.startFounder(routing(b0))
		n1 := nw.joinServer(1, n0, routing(b1))
		caller := nw.joinServer(2, n0, func(tn *testNode) { forwarding(tn); tn.cfg.Order.Rebuild = time.Hour })
		nw.waitFor(10*time.Second, "both are in the order", func() bool { return len(caller.Serving(backendName)) == 2 })
		nw.advance(20 * time.Second) // until both are measured and the order is stable
		first, second := n0, n1
		if caller.Serving(backendName)[0].ID != n0.ID() {
			first, second = n1, n0
		}
		conn := nw.dialForward(caller.Info().Forwards[0])
		f(nw, conn, first, second, map[string]*backend{n0.ID().String(): b0, n1.ID().String(): b1})
		_ = conn.Close()
		caller.stop()
		for _, provider := range []*testNode{n0, n1} {
			if provider.Node != nil {
				provider.stop()
			}
		}
		b0.close()
		b1.close()
	})
}

// The preferred peer dies under 1,000 calls a second. The calls in flight to it fail and name it. The next peer answers
// all others, and no call is sent twice.
func TestForwardWhosePreferredPeerDies(t *testing.T) {
	testenv.Medium(t)
	runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
		lostID := first.ID().String()
		var load callLoad
		load.run(nw, conn, 200)
		killed := make(chan struct{})
		go func() { defer close(killed); first.kill() }()
		load.run(nw, conn, 200)
		<-killed
		failed := load.check(t, lostID, backends)
		if failed == 0 || failed > 40 { // with 5 ms one way and a call each millisecond, only a few dozen are in flight
			t.Errorf("%d calls failed, want 1 to 40", failed)
		}
		if n := len(backends[second.ID().String()].all()); n < 150 {
			t.Errorf("the next peer got %d calls, want at least 150", n)
		}
	})
}

// No call fails when the preferred peer leaves gracefully.
func TestForwardWhosePreferredPeerLeaves(t *testing.T) {
	runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
		var load callLoad
		load.run(nw, conn, 100)
		stopped := make(chan struct{})
		lostID := first.ID().String()
		go func() { defer close(stopped); first.stop() }()
		load.run(nw, conn, 300)
		<-stopped
		if failed := load.check(t, lostID, backends); failed != 0 {
			t.Errorf("%d calls failed, want 0", failed)
		}
		if n := len(backends[second.ID().String()].all()); n < 100 {
			t.Errorf("the next peer got %d calls, want at least 100", n)
		}
	})
}

// When no peer is reachable, a call fails, and its trailer names no peer as having seen it.
func TestForwardWhosePeersAreAllDown(t *testing.T) {
	runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
		first.kill()
		second.kill()
		var trailer metadata.MD
		for range 10 {
			_, err := ask(context.Background(), conn, say, "hello", grpc.Trailer(&trailer))
			if status.Code(err) != codes.Unavailable || !strings.HasPrefix(status.Convert(err).Message(), "forward test.Backend: no") {
				t.Errorf("got %v, want Unavailable from the forward", err)
			}
			if trailer.Get("g2g-peer-id") != nil {
				t.Errorf("got trailer %v, want no g2g-peer-id", trailer)
			}
			nw.advance(100 * time.Millisecond)
		}
	})
}

// If a forward's port is in use, Run fails with an error that names the service.
func TestForwardPortInUse(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		tn := nw.newNode(0)
		local(tn)
		occupied, err := nw.net.Host("127.0.0.1").Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		tn.cfg.Forwards = []config.Rule{{Service: "a.B", Address: "127.0.0.1:0", Allow: config.Allow("*")},
			{Service: backendName, Address: occupied.Addr().String(), Allow: config.Allow("*")}}
		if err := tn.tryStart(); err == nil || !strings.Contains(err.Error(), "run node: open local port for forward test.Backend: ") {
			t.Errorf("Start: got %v, want an error that names the forward", err)
		}
		_ = occupied.Close()
	})
}

// A blackHoleConn drops all data in both directions once dropping is set. It does not see the other side's close
// either.
type blackHoleConn struct {
	net.Conn
	dropping *atomic.Bool
	closed   context.Context //nolint:containedctx // canceled by Close
	close    context.CancelFunc
}

func (s blackHoleConn) Write(b []byte) (int, error) {
	if s.dropping.Load() {
		return len(b), nil
	}
	return s.Conn.Write(b)
}

func (s blackHoleConn) Read(b []byte) (int, error) {
	for {
		n, err := s.Conn.Read(b)
		switch {
		case !s.dropping.Load():
			return n, err
		case err != nil: // the other side's close is dropped too
			<-s.closed.Done()
			return 0, net.ErrClosed
		}
	}
}

func (s blackHoleConn) Close() error {
	s.close()
	return s.Conn.Close()
}

// A connection stops carrying data without being closed, as when a cable is cut. New calls go to another peer once that
// is detected, and a call in flight ends although it has no deadline.
func TestForwardOverAConnectionThatFellSilent(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b0, b1 := nw.backend(), nw.backend()
		n0 := nw.startFounder(routing(b0))
		n1 := nw.joinServer(1, n0, routing(b1))
		var dropping sync.Map // by dialed address
		caller := nw.joinServer(2, n0, func(tn *testNode) {
			forwarding(tn)
			tn.cfg.Order.Rebuild = time.Hour
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				drops, _ := dropping.LoadOrStore(address, &atomic.Bool{})
				if drops.(*atomic.Bool).Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				c, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				closed, end := context.WithCancel(context.Background())
				return blackHoleConn{c, drops.(*atomic.Bool), closed, end}, nil
			}
		})
		nw.waitFor(10*time.Second, "both are in the order", func() bool { return len(caller.Serving(backendName)) == 2 })
		nw.advance(20 * time.Second)
		preferred := caller.Serving(backendName)[0]
		conn := nw.dialForward(caller.Info().Forwards[0])
		ended := make(chan error, 1)
		// The backend never answers "wait", so this call is in flight when the connection falls silent.
		go func() {
			_, err := ask(context.Background(), conn, say, "wait")
			ended <- err
		}()
		nw.advance(time.Second)
		for _, address := range preferred.Addresses {
			drops, _ := dropping.Load(address)
			drops.(*atomic.Bool).Store(true)
		}
		began := time.Now()
		took := nw.waitFor(10*time.Second, "the other provider answers a call", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			defer cancel()
			_, err := ask(ctx, conn, say, "hello")
			return err == nil
		})
		select {
		case err := <-ended:
			t.Logf("calls are answered again after %s; the one that was on the connection ended after %s: %v", took, time.Since(began), err)
			if status.Code(err) != codes.Unavailable {
				t.Errorf("the call in flight: got %v, want Unavailable", err)
			}
		case <-time.After(time.Minute):
			t.Error("a call on a dead connection has not ended after a minute")
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, n0, n1})
		b0.close()
		b1.close()
	})
}

// A stopping node waits up to stop.timeout for the calls that pass through it. It then cancels them and exits.
func TestStopDrainsProxiedCalls(t *testing.T) {
	testenv.Medium(t)
	for _, whichNode := range []string{"the forward's", "the route's"} {
		runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
			stopping := first
			if whichNode == "the forward's" {
				stopping = nw.joinServer(3, second, forwarding)
				nw.waitFor(10*time.Second, "both are in its order", func() bool { return len(stopping.Serving(backendName)) == 2 })
				conn = nw.dialForward(stopping.Info().Forwards[0])
				defer conn.Close()
			} else {
				second.stop() // so that both calls go to the first
			}
			nw.expectCall(conn, codes.OK) // so that neither of the two calls below is held as part of a first burst
			cfg := stopping.cfg
			cfg.Stop.Timeout = 5 * time.Second
			stopping.reload(cfg)
			short, long := make(chan error, 1), make(chan error, 1)
			// The backend answers "think" after 300 ms, and never answers "wait".
			for what, ended := range map[string]chan error{"think": short, "wait": long} {
				go func() {
					_, err := ask(context.Background(), conn, say, what)
					ended <- err
				}()
			}
			nw.advance(100 * time.Millisecond)
			began := time.Now()
			stopping.stop()
			t.Logf("%s node stops: %s", whichNode, time.Since(began))
			if err := <-short; err != nil {
				t.Errorf("%s node: a call that takes 300 ms: %v", whichNode, err)
			}
			err := <-long
			wrongCode := status.Code(err) != codes.Unavailable && status.Code(err) != codes.Canceled
			if wrongCode || time.Since(began) < 4*time.Second || time.Since(began) > 7*time.Second {
				t.Errorf("%s node: the endless call ended %s after the stop with %v, want Unavailable or Canceled after about 5s",
					whichNode, time.Since(began), err)
			}
		})
	}
}

// A call that arrives as soon as the forward's port is open waits for the rest of the node to start.
func TestForwardWhileTheNodeStarts(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		const address = "127.0.0.1:9100"
		conn := p.dialForward(address)
		result := make(chan error, 1)
		bind := p.own.bind
		defer conn.Close()
		callAndPause := sync.OnceFunc(func() {
			go func() {
				_, err := ask(p.t.Context(), conn, say, "hello")
				result <- err
			}()
			base.Sleep(p.t.Context(), time.Second) // virtual
		})
		p.own.stop()
		p.own.cfg.Forwards[0].Address = address
		// The node opens the forward's port first. When it opens the next port, make the call and delay the start.
		p.own.bind = func(at string) (net.Listener, error) {
			if at != address {
				callAndPause()
			}
			return bind(at)
		}
		p.own.start()
		p.expectCode("the call", <-result, codes.OK)
	})
}
