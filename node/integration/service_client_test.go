package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A callLog records which nodes received each echo call. A call is identified by the delay that it requests.
type callLog struct {
	mu sync.Mutex
	by map[time.Duration][]string
}

// serve configures a node to serve test.Echo and to record its calls.
func (h *callLog) serve(tn *testNode) {
	name := tn.name
	e := &echoService{}
	tn.services = e.register
	e.onDelay = func(in time.Duration) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.by[in] = append(h.by[in], name)
	}
}

// who returns the names of the nodes that received a call, separated by spaces.
func (h *callLog) who(in time.Duration) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.by[in], " ")
}

// startEchoProviders starts n providers of test.Echo, and a caller that knows all of them.
func (nw *testNetwork) startEchoProviders(n int, change ...func(*testNode)) (servers []*testNode, caller *testNode, h *callLog) {
	h = &callLog{by: map[time.Duration][]string{}}
	servers = []*testNode{nw.startFounder(h.serve)}
	for i := 1; i < n; i++ {
		servers = append(servers, nw.joinServer(i, servers[0], h.serve))
	}
	caller = nw.joinServer(n, servers[0], func(tn *testNode) {
		for _, f := range change {
			f(tn)
		}
	})
	nw.waitFor(20*time.Second, "the caller knows all providers", func() bool { return len(caller.Serving("test.Echo")) == n })
	return servers, caller, h
}

// With pick=order, calls go to the first provider in the query order, and follow that order when it changes. Idle
// connections are closed.
func TestCallsFollowTheOrder(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		servers, caller, h := nw.startEchoProviders(3, func(tn *testNode) { tn.cfg.Order.Rebuild = 2 * time.Second })
		conn := caller.newClient("test.Echo?pick=order")
		callsByProvider := map[string]int{}
		for i := range 20 {
			takes := time.Duration(i) * time.Microsecond // a unique delay identifies the call in the log
			first := caller.Serving("test.Echo")[0].Name
			if err := callEcho(conn, takes); err != nil {
				t.Fatal(err)
			}
			if i == 0 && h.who(takes) != first {
				t.Errorf("the first call went to %s, want %s, which is first in the order", h.who(takes), first)
			}
			callsByProvider[h.who(takes)]++
			nw.advance(3 * time.Second)
		}
		if len(callsByProvider) < 2 { // the chance that one provider is always first is one in a billion
			t.Errorf("calls went to %v, want more than one provider as the order changes", callsByProvider)
		}
		if n := caller.lent(); n < 1 || n > 3 {
			t.Errorf("%d connections are open, want 1 to 3", n)
		}
		nw.advance(3 * time.Minute)
		if n := caller.lent(); n != 0 || conn.GetState() != connectivity.Idle {
			t.Errorf("after idling: got %d open connections and the state %s, want 0 and idle", n, conn.GetState())
		}
		if err := callEcho(conn, time.Second); err != nil {
			t.Errorf("call after idling: %v", err)
		}
		_ = conn.Close()
		if n := caller.lent(); n != 0 {
			t.Errorf("%d connections are open after Close, want 0", n)
		}
		stopAll(append(servers, caller))
	})
}

// lent returns the number of connections that the node's pool has leased to service clients.
func (tn *testNode) lent() int { return tn.parts.Self.Member().Pool.Lent() }

// When a provider is killed under load, only calls that were sent to it fail, and no call runs twice.
func TestNoCallIsLost(t *testing.T) {
	parallel(t)
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) { callsWhileNodesDie(nw, rand.New(rand.NewPCG(seed, 1)), false) })
		})
	}
}

// With a gRPC retry policy, no call fails when a provider is killed.
func TestNoCallIsLostWithRetries(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) { callsWhileNodesDie(nw, rand.New(rand.NewPCG(1, 2)), true) })
}

// repeatable is a gRPC service config that retries unavailable calls to test.Echo.
const repeatable = `{"loadBalancingConfig":[{"g2g_query_order":{}}],"methodConfig":[{"name":[{"service":"test.Echo"}],"retryPolicy":{
	"maxAttempts":4,"initialBackoff":"0.01s","maxBackoff":"0.1s","backoffMultiplier":2,"retryableStatusCodes":["UNAVAILABLE"]}}]}`

// A crashRun records the outcome of many calls while providers are killed and restarted.
type crashRun struct {
	nw    *testNetwork
	calls *callLog
	mu    sync.Mutex
	began map[time.Duration]time.Time // by call, which is identified by its requested delay
	lost  map[time.Duration]error
	died  []time.Time
}

// callsWhileNodesDie makes 600 calls, and kills the busiest provider four times meanwhile. If retry is set, the client has
// a retry policy.
func callsWhileNodesDie(nw *testNetwork, random *rand.Rand, retry bool) {
	servers, caller, h := nw.startEchoProviders(4)
	run := &crashRun{nw: nw, calls: h, began: map[time.Duration]time.Time{}, lost: map[time.Duration]error{}}
	conn := caller.newClient("test.Echo")
	if retry {
		_ = conn.Close()
		var err error
		if conn, err = caller.NewClientAllowing("g2g:///test.Echo", node.Allow("*"), grpc.WithDefaultServiceConfig(repeatable)); err != nil {
			nw.t.Fatal(err)
		}
	}
	var calls sync.WaitGroup
	const n = 600
	for i := range n {
		calls.Go(func() { run.call(conn, 20*time.Millisecond+time.Duration(i)) })
		nw.advance(time.Duration(random.IntN(10)) * time.Millisecond)
		// In each round of 150 calls, a provider is killed in the middle and restarted at the end.
		switch i % 150 {
		case 75:
			run.kill(servers, caller.busiestPeer())
		case 149:
			for _, a := range servers {
				if a.Node == nil {
					a.start()
				}
			}
		}
	}
	calls.Wait()
	run.verify(retry)
	_ = conn.Close()
	stopAll(append(servers, caller))
}

func (o *crashRun) call(conn grpc.ClientConnInterface, takes time.Duration) {
	o.mu.Lock()
	o.began[takes] = time.Now()
	o.mu.Unlock()
	if err := callEcho(conn, takes); err != nil {
		o.mu.Lock()
		o.lost[takes] = err
		o.mu.Unlock()
	}
}

func (o *crashRun) kill(servers []*testNode, name string) {
	for _, a := range servers {
		if a.Node != nil && a.name == name {
			o.died = append(o.died, time.Now())
			a.kill()
		}
	}
}

// verify checks that only calls to a killed provider failed. With retries none may fail, and without them none may run
// twice.
func (o *crashRun) verify(retry bool) {
	for takes, err := range o.lost {
		// A failed call must be Unavailable, and must have reached a provider or been on its way to a dying one.
		if who := o.calls.who(takes); who == "" && !o.wasInFlight(takes) || status.Code(err) != codes.Unavailable {
			o.nw.t.Errorf("a call failed that was not sent to a killed provider: %v", err)
		}
	}
	if retry {
		if len(o.lost) > 0 {
			o.nw.t.Errorf("%d calls failed despite the retry policy: %v", len(o.lost), o.lost)
		}
		return
	}
	for takes := range o.began {
		if who := o.calls.who(takes); strings.Contains(who, " ") || who == "" && o.lost[takes] == nil {
			o.nw.t.Errorf("call %s ran on %q, want exactly one node", takes, who)
		}
	}
	o.nw.t.Logf("%d of %d calls failed when %d providers were killed", len(o.lost), len(o.began), len(o.died))
	if len(o.lost) < len(o.died) || len(o.died) == 0 {
		o.nw.t.Error("no provider was killed during a call, so the test shows nothing")
	}
}

// wasInFlight reports whether a call began so close to a provider's death that the caller could not have known of it.
func (o *crashRun) wasInFlight(takes time.Duration) bool {
	return slices.ContainsFunc(o.died, func(at time.Time) bool { return o.began[takes].Sub(at).Abs() <= time.Millisecond })
}

// busiestPeer returns the name of the peer with the most running calls from this node.
func (tn *testNode) busiestPeer() (name string) {
	most := 0
	var id pki.ID
	for _, c := range tn.parts.Self.Member().Pool.Clients() {
		if c.Running > most {
			most, id = c.Running, c.ID
		}
	}
	for _, p := range tn.Order() {
		if p.ID == id {
			name = p.Name
		}
	}
	return name
}

// NewClient rejects malformed targets. Without a provider, calls fail with Unavailable unless they wait for ready, and
// after the node has stopped they always fail.
func TestNewClientErrors(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		for target, want := range map[string]string{
			"g2g:///a/b":         `new client: target "g2g:///a/b": service name "a/b": each part must contain only letters, digits and underscores, and must not start with a digit (a TCP service name can also contain hyphens)`,
			"g2g://host/pkg.A":   `new client: target "g2g://host/pkg.A": expected the form g2g:///pkg.Service`,
			"dns:///example:443": `new client: target "dns:///example:443": expected the form g2g:///pkg.Service`,

			"g2g:///pkg.A?pick=far":               `new client: target "g2g:///pkg.A?pick=far": invalid pick value "far" (valid values: near, order)`,
			"g2g:///pkg.A?pick=near&pick=order":   `new client: target "g2g:///pkg.A?pick=near&pick=order": invalid pick value "near and order" (valid values: near, order)`,
			"g2g:///pkg.A?pick=order&Colour=blue": `new client: target "g2g:///pkg.A?pick=order&Colour=blue": service "pkg.A?Colour=blue": tag "Colour=blue": key must be 1 to 63 characters (a-z, 0-9, '-', '_', '.') and start and end with a letter or digit`,
		} {
			if _, err := f.NewClientAllowing(target, node.Allow("*")); err == nil || err.Error() != want {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		conn := n1.newClient("test.Other")
		err := callEchoContext(context.Background(), conn)
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "no available peer serves test.Other") {
			t.Errorf("call to a service without a provider: got %v, want Unavailable that names it", err)
		}
		_ = conn.Close()
		echoes := n1.newClient("test.Echo")
		f.stop()
		if err := callEcho(echoes, 0); status.Code(err) != codes.Unavailable {
			t.Errorf("call after the only provider has left: got %v, want Unavailable", err)
		}
		waiting := make(chan error, 1)
		go func() { waiting <- callEchoContext(context.Background(), echoes, grpc.WaitForReady(true)) }()
		nw.advance(time.Second)
		f.start()
		select {
		case err := <-waiting:
			if err != nil {
				t.Errorf("the call that waits: %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("the waiting call is still blocked a minute after the provider returned")
		}
		n1.stop()
		nw.advance(time.Second) // until its clients notice the stop
		for _, wait := range []bool{false, true} {
			if err := callEchoContext(context.Background(), echoes, grpc.WaitForReady(wait)); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), node.ErrStopped.Error()) {
				t.Errorf("call from a stopped node, wait for ready %v: got %v, want Unavailable with ErrStopped", wait, err)
			}
		}
		_ = echoes.Close()
		lone := nw.newNode(4)
		lone.start()
		if _, err := lone.NewClientAllowing("g2g:///test.Echo", node.Allow("*")); err == nil || err.Error() != `new client "g2g:///test.Echo": `+node.ErrNoNetwork.Error() {
			t.Errorf("NewClient before joining: got %v, want ErrNoNetwork", err)
		}
		stopAll([]*testNode{f, lone})
	})
}

// No balanced call fails when nodes rotate their certificates, even when the caller revokes its old one.
func TestServicesFollowRotations(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		servers, caller, _ := nw.startEchoProviders(2)
		conn := caller.newClient("test.Echo")
		stop := make(chan struct{})
		var calls sync.WaitGroup
		calls.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(2 * time.Millisecond):
				}
				if err := callEcho(conn, 3*time.Millisecond); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
			}
		})
		for i := range 6 {
			nw.advance(time.Second)
			rotating := append(servers, caller)[i%3]
			if _, err := rotating.Rotate(context.Background(), rotating == caller); err != nil { // only the caller revokes
				t.Error(err)
			}
		}
		nw.advance(time.Second)
		close(stop)
		calls.Wait()
		_ = conn.Close()
		stopAll(append(servers, caller))
	})
}

// callEchoContext makes one call to test.Echo, which the server answers without a delay.
func callEchoContext(ctx context.Context, conn grpc.ClientConnInterface, options ...grpc.CallOption) error {
	return conn.Invoke(ctx, echoUnary, durationpb.New(0), new(durationpb.Duration), options...)
}
