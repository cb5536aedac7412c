package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// withReplicas runs f with providers of test.Echo and a caller that has measured their latency. The first provider, n0, is
// far (40 ms RTT), and the given number of others are near.
func withReplicas(t *testing.T, near int, f func(nw *testNetwork, servers []*testNode, caller *testNode, h *callLog)) {
	t.Helper()
	parallel(t)
	testutil.Bubble(t, func(t *testing.T) {
		far := netip.MustParseAddr("10.0.0.1") // the founder's
		nw := &testNetwork{t: t, net: memnet.New(func(a, b netip.Addr) time.Duration {
			if a == far || b == far {
				return 20 * time.Millisecond
			}
			return 300 * time.Microsecond
		})}
		servers, caller, h := nw.startEchoProviders(1 + near)
		nw.waitFor(5*time.Minute, "the caller has grouped the providers by latency", func() bool {
			order := caller.Near("test.Echo")
			return order[0].Group == "A" && order[near].Group == "B" && order[near].Name == "n0"
		})
		f(nw, servers, caller, h)
		caller.stop()
		for _, a := range servers {
			if a.Node != nil {
				a.stop()
			}
		}
	})
}

// calls makes n sequential calls, and returns how many each provider received. The calls request the delays first,
// first+1ns and so on, which identify them in the log.
func (h *callLog) calls(t *testing.T, conn grpc.ClientConnInterface, n int, first time.Duration) map[string]int {
	t.Helper()
	got := map[string]int{}
	for i := range n {
		takes := first + time.Duration(i)
		if err := callEcho(conn, takes); err != nil {
			t.Error(err)
		}
		got[h.who(takes)]++
	}
	return got
}

// Calls to a service are spread over near providers, and go to a far one only if there is no other. A target can ask
// for the query order instead.
func TestCallsGoToTheNearest(t *testing.T) {
	testenv.Medium(t)
	withReplicas(t, 5, func(nw *testNetwork, servers []*testNode, caller *testNode, h *callLog) {
		near := caller.newClient("test.Echo")
		inOrder := caller.newClient("test.Echo?pick=order")
		if got := h.calls(t, near, 200, time.Millisecond); got["n0"] > 0 || len(got) < 3 {
			t.Errorf("calls went to %v, want at least 3 near providers and not n0", got)
		}
		if got := h.calls(t, inOrder, 20, 2*time.Millisecond); got["n0"] < 20 {
			t.Errorf("calls in query order went to %v, want all at n0", got)
		}
		for _, a := range servers[1:] {
			a.stop()
		}
		if got := h.calls(t, near, 10, 3*time.Millisecond); got["n0"] != 10 {
			t.Errorf("without a near provider, calls went to %v, want all at n0", got)
		}
		_, _ = near.Close(), inOrder.Close()
	})
}

// withBackends runs f with three routed backends and three ways to call them: a forward, and a Go client with and
// without retries.
func withBackends(t *testing.T, f func(nw *testNetwork, backends []*backend, servers []*testNode, conns map[string]*grpc.ClientConn), change ...func(*testNode)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var backends []*backend
		var servers []*testNode
		for i := range 3 {
			backends = append(backends, nw.backend())
			with := func(tn *testNode) {
				routing(backends[i])(tn)
				for _, f := range change {
					f(tn)
				}
			}
			if i == 0 {
				servers = append(servers, nw.startFounder(with))
			} else {
				servers = append(servers, nw.joinServer(i, servers[0], with))
			}
		}
		own := nw.joinServer(3, servers[0], forwarding)
		nw.waitFor(10*time.Second, "all are in the order", func() bool { return len(own.Serving(backendName)) == 3 })
		retrying, err := own.NewClientAllowing("g2g:///"+backendName, node.Allow("*"), grpc.WithDefaultServiceConfig(strings.ReplaceAll(repeatable, "test.Echo", backendName)))
		if err != nil {
			t.Fatal(err)
		}
		conns := map[string]*grpc.ClientConn{"forward": nw.dialForward(own.Info().Forwards[0]), "plain": own.newClient(backendName), "retrying": retrying}
		f(nw, backends, servers, conns)
		for _, conn := range conns {
			_ = conn.Close()
		}
		stopAll(append(servers, own))
		for _, b := range backends {
			b.close()
		}
	})
}

// failures makes n sequential calls, and returns the number that failed and the last error.
func failures(n int, call func() error) (failed int, last error) {
	for range n {
		if err := call(); err != nil {
			failed, last = failed+1, err
		}
	}
	return failed, last
}

// While the backend of one route is stopped, no unary or streaming call fails. Its node reports that it has not passed
// the call on, so another provider gets it.
func TestBackendOfARouteIsStopped(t *testing.T) {
	testenv.Long(t)
	withBackends(t, func(nw *testNetwork, backends []*backend, _ []*testNode, conns map[string]*grpc.ClientConn) {
		ctx := context.Background()
		for _, b := range backends {
			at := b.at
			b.close()
			for name, conn := range conns {
				if n, err := failures(50, func() error { _, err := ask(ctx, conn, say, "hello"); return err }); n > 0 {
					t.Errorf("%s: %d calls failed: %v", name, n, err)
				}
				if n, err := failures(50, func() error { return countWords(ctx, conn) }); n > 0 {
					t.Errorf("%s: %d streams failed: %v", name, n, err)
				}
			}
			b.open(nw, at)
			nw.advance(cooldown)
		}
	})
}

// cooldown is longer than the time for which a failing provider is avoided.
const cooldown = time.Minute

// countWords makes a server-streaming call, and checks its responses and final status.
func countWords(ctx context.Context, conn grpc.ClientConnInterface) error {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, count)
	if err != nil {
		return err
	}
	if err := errors.Join(s.SendMsg(text("one two")), s.CloseSend()); err != nil {
		return err
	}
	for _, want := range []string{"one", "two"} {
		got := text("")
		if err := s.RecvMsg(got); err != nil || got.GetValue() != want {
			return fmt.Errorf("%q: %w", got.GetValue(), err)
		}
	}
	if err := s.RecvMsg(text("")); status.Code(err) != codes.OutOfRange {
		return fmt.Errorf("at the end: %w", err)
	}
	return nil
}

// A backend that returns Unavailable gets only an occasional call until it recovers. Clients with a retry policy see no
// failure.
func TestUnavailableBackendIsAvoided(t *testing.T) {
	testenv.Long(t)
	withBackends(t, func(nw *testNetwork, backends []*backend, _ []*testNode, conns map[string]*grpc.ClientConn) {
		backends[0].unavailable.Store(true)
		for name, maxFailures := range map[string]int{"forward": 8, "plain": 8, "retrying": 0} {
			call := func() error {
				nw.advance(50 * time.Millisecond)
				_, err := ask(context.Background(), conns[name], say, "hello")
				return err
			}
			if n, err := failures(500, call); n > maxFailures {
				t.Errorf("%s: %d of 500 calls failed, want at most %d; last error: %v", name, n, maxFailures, err)
			}
		}
		if backends[0].refused.Load() == 0 {
			t.Error("the unavailable backend was never called, so the test shows nothing")
		}
		backends[0].unavailable.Store(false)
		nw.advance(cooldown)
		before := len(backends[0].all())
		for name, conn := range conns {
			if n, err := failures(50, func() error { _, err := ask(context.Background(), conn, say, "hello"); return err }); n > 0 {
				t.Errorf("%s: %d calls failed: %v", name, n, err)
			}
		}
		if n := len(backends[0].all()) - before; n < 20 {
			t.Errorf("the recovered backend got %d calls, want at least 20", n)
		}
	})
}

// freezable returns a flag that silences all of a node's connections without closing them, as SIGSTOP does.
func freezable(tn *testNode) *atomic.Bool {
	frozen := new(atomic.Bool)
	wrap := func(c net.Conn) net.Conn {
		closed, end := context.WithCancel(context.Background())
		return blackHoleConn{c, frozen, closed, end}
	}
	dial, bind := tn.dial, tn.bind
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return wrap(c), nil
	}
	tn.bind = func(address string) (net.Listener, error) {
		l, err := bind(address)
		return wrapping{l, wrap}, err
	}
	return frozen
}

// wrapping is a listener that passes each accepted connection through wrap.
type wrapping struct {
	net.Listener
	wrap func(net.Conn) net.Conn
}

func (l wrapping) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(c), nil
}

// A process is suspended, and its connections stay open. Calls in flight to it end when it is declared dead, although
// they have no deadline. A retry policy sends them to another provider.
func TestCallsToAStoppedProcess(t *testing.T) {
	suspended := map[string]*atomic.Bool{}
	withBackends(t, func(nw *testNetwork, backends []*backend, servers []*testNode, conns map[string]*grpc.ClientConn) {
		for _, conn := range conns {
			if n, err := failures(20, func() error { _, err := ask(context.Background(), conn, say, "hello"); return err }); n > 0 {
				t.Error(err)
			}
		}

		// Each client starts 20 calls that take 300 ms, and n1 is suspended while they run.
		ended := map[string]chan error{}
		for name, conn := range conns {
			ended[name] = make(chan error, 20)
			for range 20 {
				go func() {
					_, err := ask(context.Background(), conn, say, "think")
					ended[name] <- err
				}()
			}
		}
		nw.advance(100 * time.Millisecond)
		suspended["n1"].Store(true)
		began := time.Now()
		for name, errs := range ended {
			failed := 0
			for range 20 {
				if err := <-errs; err != nil {
					failed++
				}
			}
			t.Logf("%s: %d of 20 calls failed, the last ended after %s", name, failed, time.Since(began))
			if took := time.Since(began); took > 8*time.Second || name == "retrying" && failed > 0 || name != "retrying" && failed == 0 {
				t.Errorf("%s: %d calls failed, and the last ended after %s; want failures only without retries, within 8s",
					name, failed, took)
			}
		}
		suspended["n1"].Store(false)
	}, func(tn *testNode) { suspended[tn.name] = freezable(tn) })
}
