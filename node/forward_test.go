package node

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
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/testenv"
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

// check waits for the calls, and returns how many failed. No call may arrive twice, and only calls that went to the
// lost peer may fail.
func (s *callLoad) check(t *testing.T, lost string, backends map[string]*backend) (failed int) {
	t.Helper()
	s.all.Wait()
	arrived := map[string][]string{}
	for peer, b := range backends {
		for _, id := range b.all() {
			arrived[id] = append(arrived[id], peer)
		}
	}
	unseen := 0
	for id, o := range s.calls {
		switch at := arrived[id]; {
		case len(at) > 1:
			t.Errorf("%s was sent twice: to %v", id, at)
		case o.err == nil && !slices.Equal(at, []string{o.by}):
			t.Errorf("%s was answered by %q and arrived at %v", id, o.by, at)
		case o.err != nil:
			failed++
			if status.Code(o.err) != codes.Unavailable || o.by != lost || len(at) == 1 && at[0] != lost {
				t.Errorf("%s: got %v via %q, arrived at %v; want only Unavailable from the lost peer", id, o.err, o.by, at)
			}
			if len(at) == 0 {
				unseen++
			}
		}
	}
	t.Logf("%d of %d calls failed; %d of these had arrived at the backend, the others were on their way", failed, len(s.calls), failed-unseen)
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
		own := nw.joinServer(2, n0, func(tn *testNode) { forwarding(tn); tn.cfg.Order.Rebuild = time.Hour })
		nw.waitFor(10*time.Second, "both are in the order", func() bool { return len(own.Serving(backendName)) == 2 })
		nw.advance(20 * time.Second) // until both are measured and the order is stable
		first, second := n0, n1
		if own.Serving(backendName)[0].ID != n0.ID() {
			first, second = n1, n0
		}
		conn := nw.dialForward(own.Info().Forwards[0])
		f(nw, conn, first, second, map[string]*backend{n0.ID().String(): b0, n1.ID().String(): b1})
		_ = conn.Close()
		own.stop()
		for _, a := range []*testNode{n0, n1} {
			if a.Node != nil {
				a.stop()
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
		lost := first.ID().String()
		var s callLoad
		s.run(nw, conn, 200)
		killed := make(chan struct{})
		go func() { defer close(killed); first.kill() }()
		s.run(nw, conn, 200)
		<-killed
		failed := s.check(t, lost, backends)
		if failed == 0 || failed > 40 { // 5 ms one way and a call each millisecond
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
		var s callLoad
		s.run(nw, conn, 100)
		halted := make(chan struct{})
		lost := first.ID().String()
		go func() { defer close(halted); first.stop() }()
		s.run(nw, conn, 300)
		<-halted
		if failed := s.check(t, lost, backends); failed != 0 {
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
		a := nw.newNode(0)
		local(a)
		l, err := nw.net.Host("127.0.0.1").Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		a.cfg.Forwards = []config.Passage{{Service: "a.B", Address: "127.0.0.1:0"}, {Service: backendName, Address: l.Addr().String()}}
		if err := a.startAsync(); err != nil {
			t.Fatal(err)
		}
		if err := <-a.runErr; err == nil || !strings.Contains(err.Error(), "run node: open local port for forward test.Backend: ") {
			t.Errorf("Run: got %v, want an error that names the forward", err)
		}
		_ = l.Close()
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
		own := nw.joinServer(2, n0, func(tn *testNode) {
			forwarding(tn)
			tn.cfg.Order.Rebuild = time.Hour
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				on, _ := dropping.LoadOrStore(address, &atomic.Bool{})
				if on.(*atomic.Bool).Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				c, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				closed, end := context.WithCancel(context.Background())
				return blackHoleConn{c, on.(*atomic.Bool), closed, end}, nil
			}
		})
		nw.waitFor(10*time.Second, "both are in the order", func() bool { return len(own.Serving(backendName)) == 2 })
		nw.advance(20 * time.Second)
		first := own.Serving(backendName)[0]
		conn := nw.dialForward(own.Info().Forwards[0])
		ended := make(chan error, 1)
		go func() {
			_, err := ask(context.Background(), conn, say, "wait")
			ended <- err
		}()
		nw.advance(time.Second)
		for _, address := range first.Addresses {
			on, _ := dropping.Load(address)
			on.(*atomic.Bool).Store(true)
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
		stopAll([]*testNode{own, n0, n1})
		b0.close()
		b1.close()
	})
}

// A stopping node waits up to stop.timeout for the calls that pass through it. It then cancels them and exits.
func TestStopDrainsProxiedCalls(t *testing.T) {
	testenv.Medium(t)
	for _, stops := range []string{"the forward's", "the route's"} {
		runWithTwoProviders(t, func(nw *testNetwork, conn *grpc.ClientConn, first, second *testNode, backends map[string]*backend) {
			own := first
			if stops == "the forward's" {
				own = nw.joinServer(3, second, forwarding)
				nw.waitFor(10*time.Second, "both are in its order", func() bool { return len(own.Serving(backendName)) == 2 })
				conn = nw.dialForward(own.Info().Forwards[0])
				defer conn.Close()
			} else {
				second.stop() // so that both calls go to the first
			}
			nw.expectCall(conn, codes.OK) // so that neither is held as part of a first burst
			cfg := own.cfg
			cfg.Stop.Timeout = 5 * time.Second
			own.reload(cfg)
			short, long := make(chan error, 1), make(chan error, 1)
			for what, ended := range map[string]chan error{"think": short, "wait": long} {
				go func() {
					_, err := ask(context.Background(), conn, say, what)
					ended <- err
				}()
			}
			nw.advance(100 * time.Millisecond)
			began := time.Now()
			own.stop()
			t.Logf("%s node stops: %s", stops, time.Since(began))
			if err := <-short; err != nil {
				t.Errorf("%s node: a call that takes 300 ms: %v", stops, err)
			}
			if err := <-long; status.Code(err) != codes.Unavailable && status.Code(err) != codes.Canceled || time.Since(began) < 4*time.Second || time.Since(began) > 7*time.Second {
				t.Errorf("%s node: the endless call ended %s after the stop with %v, want Unavailable or Canceled after about 5s",
					stops, time.Since(began), err)
			}
		})
	}
}

// A call that arrives as soon as the forward's port is open waits for the rest of the node to start.
func TestForwardWhileTheNodeStarts(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		const address = "127.0.0.1:9100"
		conn, result, bind := p.dialForward(address), make(chan error, 1), p.own.bind
		defer conn.Close()
		call := sync.OnceFunc(func() {
			go func() {
				_, err := ask(p.t.Context(), conn, say, "hello")
				result <- err
			}()
			chans.Sleep(p.t.Context(), time.Second) // virtual
		})
		p.own.stop()
		p.own.cfg.Forwards[0].Address = address
		p.own.bind = func(at string) (net.Listener, error) {
			if at != address {
				call()
			}
			return bind(at)
		}
		p.own.start()
		p.expectCode("the call", <-result, codes.OK)
	})
}
