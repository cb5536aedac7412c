package integration

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A worker is a replica that serves one gRPC call at a time, and any number of connections to "pool".
type worker struct {
	busy    chan struct{} // holds a value while a call is being served
	calls   atomic.Int64
	failing atomic.Bool
}

// handle answers say with one message, and any other method with two.
func (w *worker) handle(_ any, s grpc.ServerStream) error {
	w.calls.Add(1)
	if w.failing.Load() {
		return status.Error(codes.Internal, "broken")
	}
	w.busy <- struct{}{}
	base.Sleep(s.Context(), 50*time.Millisecond) // virtual
	<-w.busy
	if method, _ := grpc.Method(s.Context()); method != say {
		_ = s.SendMsg(text("first"))
	}
	return s.SendMsg(text("done"))
}

// accept serves "pool": it writes one byte to each connection and then drains it. While failing, it closes them at
// once.
func (w *worker) accept(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			w.calls.Add(1)
			if !w.failing.Load() {
				_, _ = conn.Write([]byte{1})
				_, _ = io.Copy(io.Discard, conn)
			}
		}()
	}
}

// workers has two near replicas and two far ones, and a caller that has just joined.
type workers struct {
	*testNetwork
	all    [4]worker
	caller *testNode
}

// runWorkers runs f with replicas 0 and 1 in the caller's region, and replicas 2 and 3 in a region that is 80 ms away.
func runWorkers(t *testing.T, f func(*workers)) {
	t.Helper()
	inRegions(t, 1, 0, func(int) int { return 0 }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		ws := &workers{testNetwork: nw}
		var stops []func()
		defer func() {
			for _, stop := range stops {
				stop()
			}
		}()
		for i := range ws.all {
			w, l := &ws.all[i], testutil.Must(nw.net.Host("127.0.0.1").Listen("127.0.0.1:0"))
			w.busy = make(chan struct{}, 1)
			server := grpc.NewServer(grpc.UnknownServiceHandler(w.handle))
			go func() { _ = server.Serve(l) }()
			stops = append(stops, server.Stop)
			nodes = append(nodes, nw.joinServer(1+i, nodes[0], func(tn *testNode) {
				m.move(tn, i/2*2) // region 0 or 2
				tn.cfg.Routes = []config.Rule{{Service: backendName, Address: l.Addr().String(), NoHealthCheck: true, Balance: config.BalanceConnection, Allow: config.Allow("*")}}
			}))
			go w.accept(testutil.Must(nodes[1+i].Listen("pool", node.Allow("*"))))
		}
		nw.settle()
		ws.caller = nw.joinClient(9, nodes[0], forwarding, func(tn *testNode) { m.move(tn, 0) })
		defer stopAll(append(nodes[1:], ws.caller))
		nw.waitFor(time.Minute, "the caller to know all providers", func() bool { return len(ws.caller.Serving("pool")) == len(ws.all) })
		f(ws)
	})
}

// load runs concurrent clients that each make callsEach calls, and returns the percentage of the calls that each replica
// got.
func (ws *workers) load(clients, callsEach int, call func()) (shares [4]int) {
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for range callsEach {
				call()
			}
		})
	}
	running.Wait()
	total := 0
	for i := range ws.all {
		n := int(ws.all[i].calls.Swap(0))
		shares[i] = 100 * n / (clients * callsEach)
		total += n
	}
	if total != clients*callsEach {
		ws.t.Errorf("the replicas saw %d calls, want %d", total, clients*callsEach)
	}
	return shares
}

// call returns a function that makes one call to method and reads all of its responses.
func (ws *workers) call(conn *grpc.ClientConn, method string) func() {
	return func() {
		s, err := conn.NewStream(ws.t.Context(), &grpc.StreamDesc{ServerStreams: method != say}, method)
		if err == nil {
			_ = s.SendMsg(text("")) // RecvMsg reports any error
		}
		for err == nil {
			err = s.RecvMsg(text(""))
		}
	}
}

// B10: the unary calls of a Go client or a forward overflow to the far replicas while the near ones are overloaded or
// fail, and return afterward. Streams stay with the near replicas.
func TestCallsOverflowAndReturn(t *testing.T) {
	testenv.Long(t)
	runWorkers(t, func(ws *workers) {
		for name, conn := range map[string]*grpc.ClientConn{"Go client": ws.caller.newClient(backendName), "forward": ws.dialForward(ws.caller.Info().Forwards[0])} {
			// expect applies a load twice: once for the balancer to adapt, and once to check the percentage of the calls
			// that go to the far replicas.
			expect := func(what, method string, clients, callsEach, minFar, maxFar int) {
				ws.load(clients, callsEach, ws.call(conn, method))
				shares := ws.load(clients, callsEach, ws.call(conn, method))
				if far := shares[2] + shares[3]; far < minFar || far > maxFar {
					t.Errorf("%s, %s: the shares are %v, want %d to %d%% far away", name, what, shares, minFar, maxFar)
				}
			}
			expect("light load", say, 1, 30, 0, 0)
			expect("streams", count, 16, 4, 0, 0)
			expect("overload", say, 16, 20, 20, 60)
			expect("afterward", say, 1, 30, 0, 0)
			ws.all[0].failing.Store(true)
			ws.all[1].failing.Store(true)
			expect("near replicas fail", say, 1, 50, 70, 100)
			ws.all[0].failing.Store(false)
			ws.all[1].failing.Store(false)
			ws.advance(30 * time.Second)
			expect("they have recovered", say, 1, 30, 0, 0)
			_ = conn.Close()
		}
	})
}

// B10: a pool that opens at startup spreads over the near replicas, and avoids one that closes without a reply.
func TestTunnelsAreBalanced(t *testing.T) {
	testenv.Medium(t)
	runWorkers(t, func(ws *workers) {
		open := make(chan net.Conn, 80)
		dial := func() {
			conn, err := ws.caller.DialContext(ws.t.Context(), "tcp", "*:pool")
			if err != nil {
				t.Error(err)
				return
			}
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				_ = conn.Close()
			}
			open <- conn
			base.Sleep(ws.t.Context(), 20*time.Millisecond) // virtual
		}
		if shares := ws.load(40, 1, dial); shares[0] < 45 || shares[1] < 45 { // 40 dials at once
			t.Errorf("a new pool has the shares %v, want at least 45%% for each near replica", shares)
		}
		ws.all[0].failing.Store(true)
		if shares := ws.load(1, 40, dial); shares[0] > 30 || shares[1] < 60 { // 40 dials in sequence
			t.Errorf("while the first replica fails, the shares are %v, want at most 30%% for it and at least 60%% for the second",
				shares)
		}
		for len(open) > 0 {
			_ = (<-open).Close()
		}
	})
}

// B10: in connection mode, the calls within connections decide where new connections go.
func TestConnectionModeAvoidsAFailingReplica(t *testing.T) {
	testenv.Medium(t)
	runWorkers(t, func(ws *workers) {
		ws.caller.changeRules(byConnection)
		ws.all[0].failing.Store(true)
		connect := func() {
			conn := ws.dialForward(ws.caller.Info().Forwards[0])
			defer conn.Close()
			ws.call(conn, say)()
		}
		ws.load(1, 30, connect) // lets the balancer see the failures
		if shares := ws.load(1, 30, connect); shares[0] > 20 || shares[1] < 70 {
			t.Errorf("the shares are %v, want at most 20%% for the failing replica and at least 70%% for the second", shares)
		}
	})
}
