package node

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

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// A worker is a replica that serves one gRPC call at a time, and any number of connections to "pool".
type worker struct {
	busy    chan struct{}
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
	chans.Sleep(s.Context(), 50*time.Millisecond) // virtual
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
				m.move(tn, i/2*2)
				tn.cfg.Routes = []config.Passage{{Service: backendName, Address: l.Addr().String(), NoHealthCheck: true, Balance: config.BalanceConnection}}
			}))
			go w.accept(testutil.Must(nodes[1+i].Listen("pool", Allow("*"))))
		}
		nw.settle()
		ws.caller = nw.joinClient(9, nodes[0], forwarding, func(tn *testNode) { m.move(tn, 0) })
		defer stopAll(append(nodes[1:], ws.caller))
		nw.waitFor(time.Minute, "the caller to know all providers", func() bool { return len(ws.caller.Serving("pool")) == len(ws.all) })
		f(ws)
	})
}

// load makes each client call repeatedly, and returns the percentage of the calls that each replica got.
func (ws *workers) load(clients, each int, call func()) (shares [4]int) {
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for range each {
				call()
			}
		})
	}
	running.Wait()
	total := 0
	for i := range ws.all {
		n := int(ws.all[i].calls.Swap(0))
		shares[i], total = 100*n/(clients*each), total+n
	}
	if total != clients*each {
		ws.t.Errorf("the replicas saw %d calls, want %d", total, clients*each)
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

// B10: the unary calls of a Go client or a forward overflow and return, and streams stay near.
func TestCallsOverflowAndReturn(t *testing.T) {
	testenv.Long(t)
	runWorkers(t, func(ws *workers) {
		for name, conn := range map[string]*grpc.ClientConn{"Go client": ws.caller.newClient(backendName), "forward": ws.dialForward(ws.caller.Info().Forwards[0])} {
			expect := func(what, method string, clients, each, low, high int) {
				ws.load(clients, each, ws.call(conn, method))
				if s := ws.load(clients, each, ws.call(conn, method)); s[2]+s[3] < low || s[2]+s[3] > high {
					t.Errorf("%s, %s: the shares are %v, want %d to %d%% far away", name, what, s, low, high)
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
			chans.Sleep(ws.t.Context(), 20*time.Millisecond) // virtual
		}
		if s := ws.load(40, 1, dial); s[0] < 45 || s[1] < 45 {
			t.Errorf("a new pool has the shares %v, want at least 45%% for each near replica", s)
		}
		ws.all[0].failing.Store(true)
		if s := ws.load(1, 40, dial); s[0] > 30 || s[1] < 60 {
			t.Errorf("while the first replica fails, the shares are %v, want at most 30%% for it and at least 60%% for the second",
				s)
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
		ws.load(1, 30, connect)
		if s := ws.load(1, 30, connect); s[0] > 20 || s[1] < 70 {
			t.Errorf("the shares are %v, want at most 20%% for the failing replica and at least 70%% for the second", s)
		}
	})
}
