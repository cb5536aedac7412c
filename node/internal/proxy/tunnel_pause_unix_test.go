//go:build unix

package proxy

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A restartable is a tunnel whose forward and route can each be replaced, as a restart does.
type restartable struct {
	tunnel
	genesis        pki.Genesis
	caller         pki.Member
	peer           fakePeer
	route, forward config.Rule // of the next programs

	routes   atomic.Pointer[Routes]
	load     atomic.Pointer[inflight.Conn] // the caller's connection, as the provider sees it
	forwards *Forwards

	trackers []*inflight.Tracker // of all programs so far
	spooled  map[string]bool     // the names of the items that were handed over with a spool

	memory   int64 // of the next programs; 0 for the default
	spools   *SpoolDir
	inMemory int // the most bytes of spools that one program has handed over outside of files
}

// smallSendBuffer lets a reader stall its tunnel with little data.
func smallSendBuffer(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDBUF, 32<<10) })
}

func newRestartable(t *testing.T) *restartable { return newRestartableWith(t, 0) }

func newRestartableWith(t *testing.T, memory int64) *restartable {
	r := &restartable{tunnel: tunnel{T: t, backend: listen(t)}, spooled: map[string]bool{}, memory: memory, spools: newSpoolDir(t)}
	founder, caller := testutil.Identity("founder"), testutil.Identity("caller")
	r.genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", time.Now()))
	r.caller = pki.Member{ID: caller.ID(), Chain: testutil.Must(pki.AdmitRoot(founder, r.genesis, caller.Key(), time.Now()))}
	r.route = config.Rule{Service: "db", Address: r.backend.Addr().String(), Protocol: config.ProtocolTCP, NoHealthCheck: true, Allow: config.Allow("*")}
	r.forward = config.Rule{Service: "db", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP, Allow: config.Allow("*")}

	l := listen(t)
	r.server = grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return r.routes.Load().Handle(in, r.load.Load(), r.caller)
	}))
	go func() { _ = r.server.Serve(l) }()
	t.Cleanup(r.server.Stop)
	r.peer = dialPeer(t, first, l.Addr().String())

	r.startProvider(new(sockets.Handover))
	r.startCaller(new(sockets.Handover))
	return r
}

func (r *restartable) newTracker() *inflight.Tracker {
	calls := inflight.NewTracker(inflight.Config{Budget: grpcx.NewBudget(r.memory)})
	r.trackers = append(r.trackers, calls)
	return calls
}

// startProvider and startCaller return how many inherited connections they have dropped.
func (r *restartable) startProvider(inherited *sockets.Handover) int {
	r.calls = r.newTracker()
	routes := NewRoutes(RoutesConfig{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{Control: smallSendBuffer}).DialContext(ctx, "tcp", address)
		},
		Calls: r.calls, Log: slog.New(slog.DiscardHandler), Changed: func(RouteStatus) {}, Spools: r.spools,
	})
	r.Cleanup(routes.Close)
	routes.Apply([]config.Rule{r.route}, 0)
	routes.InheritBackends(inherited, r.genesis)
	r.load.Store(r.calls.Open(inflight.Member, func() {}))
	r.routes.Store(routes)
	inherited.CloseUnused()
	return inherited.Outcomes().Reset
}

func (r *restartable) startCaller(inherited *sockets.Handover) int {
	r.load.Store(r.calls.Open(inflight.Member, func() {}))
	r.forwards = NewForwards(ForwardsConfig{
		Listen: func(network, address string) (net.Listener, error) {
			return (&net.ListenConfig{Control: smallSendBuffer}).Listen(r.Context(), network, address)
		},
		Network: &roundRobin{peers: []fakePeer{r.peer}, flags: view.OfferTCP},
		Calls:   r.newTracker(), Log: slog.New(slog.DiscardHandler), Handover: inherited, Spools: r.spools,
		ProviderRestarts: func(context.Context) context.Context { return r.routes.Load().config.Calls.Pausing(inflight.Server) },
	})
	r.Cleanup(r.forwards.Close)
	testutil.Must(r.forwards.Prepare([]config.Rule{r.forward})).Commit(0)
	r.forwards.InheritClients()
	r.address = r.forwards.Status()[0].Bound
	inherited.CloseUnused()
	return inherited.Outcomes().Reset
}

// stopProvider and stopCaller pause the tunnels, and return what the next program inherits.
func (r *restartable) stopProvider() *sockets.Handover {
	r.Helper()
	r.calls.Pause(inflight.Server)
	r.awaitIdle()
	kept := new(sockets.Handover)
	r.routes.Load().HandOverBackends(kept)
	if reset := kept.Unkept(); reset > 0 {
		r.Errorf("the provider has reset %d tunnels, want none", reset)
	}
	return r.inherit(kept)
}

func (r *restartable) stopCaller() *sockets.Handover {
	r.forwards.HandOverPorts()
	r.load.Load().CallerRestarts()
	r.forwards.config.Calls.Pause(inflight.Client)
	defer time.AfterFunc(10*time.Second, r.forwards.Stop).Stop() // resets the tunnels that fail to pause
	r.forwards.GracefulStop()
	return r.inherit(r.forwards.config.Handover)
}

func (r *restartable) inherit(kept *sockets.Handover) *sockets.Handover {
	next := new(sockets.Handover)
	inMemory := 0
	for _, item := range kept.TakeKept() {
		if item.Name == sockets.KindListener {
			next.InheritListener(string(item.Data), testutil.Must(net.FileListener(item.File)))
			_ = item.File.Close()
			continue
		}
		line, tail, _ := bytes.Cut(item.Data, []byte("\n"))
		if len(tail) > 0 || bytes.Contains(line, []byte(`"spilled"`)) {
			r.spooled[item.Name] = true
		}
		inMemory += len(tail)
		next.InheritConn(item)
	}
	r.inMemory = max(r.inMemory, inMemory)
	return next
}

// openFully is like open, but also waits until the forward knows that the tunnel is open.
func (r *restartable) openFully() (client, server *net.TCPConn) {
	r.Helper()
	client, server = r.open()
	r.ping(client, server)
	return client, server
}

// ping passes one byte.
func (r *restartable) ping(from, to net.Conn) {
	r.Helper()
	testutil.Must(from.Write([]byte("x")))
	_, err := to.Read(make([]byte, 1))
	testutil.NoError(r.T, err)
}

// A flowState is what one direction of a tunnel does while its nodes restart.
type flowState string

const (
	flowIdle          flowState = "idle"
	flowBusy          flowState = "busy"
	flowStalled       flowState = "stalled"
	flowClosed        flowState = "half-closed"
	flowStalledClosed flowState = "half-closed behind a stalled reader"
)

func (s flowState) closes() bool { return s == flowClosed || s == flowStalledClosed }

// runFlow passes data and a half-close in one direction, and checks that exactly that arrives. It calls ready once the
// direction is in its state, and leaves that when restarted ends.
func runFlow(restarted context.Context, t *testing.T, name string, state flowState, from, to *net.TCPConn, data []byte, ready func()) {
	write := func(b []byte) { _, _ = from.Write(b) } // the reader notices a failure
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		defer from.CloseWrite()
		switch half := len(data) / 2; state {
		case flowIdle:
			<-restarted.Done()
			write(data)
		case flowBusy:
			ticker := time.NewTicker(time.Millisecond)
			defer ticker.Stop()
			const piece = 500
			rest := data
			for ; len(rest) > piece && restarted.Err() == nil; <-ticker.C {
				write(rest[:piece])
				rest = rest[piece:]
			}
			<-restarted.Done()
			write(rest)
		case flowStalled:
			write(data[:half])
			<-restarted.Done()
			write(data[half:])
		case flowClosed, flowStalledClosed:
			write(data)
		}
	})

	if state != flowClosed {
		ready()
	}
	if state == flowStalled || state == flowStalledClosed {
		<-restarted.Done()
	}
	got, err := io.ReadAll(to)
	if state == flowClosed {
		ready()
	}
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("%s: got %d bytes and %v, want exactly the %d that were sent", name, len(got), err, len(data))
	}
}

// Whatever its two directions do, a tunnel outlives the restart of either node and of both, and every byte arrives once.
func TestTunnelsOutliveRestarts(t *testing.T) {
	testenv.Medium(t)
	restartUnderFlows(t, newRestartable(t))
}

// That also holds if the data in transit exceeds the memory of the nodes, and their spools stay far below that.
func TestTunnelsOutliveRestartsWithLittleMemory(t *testing.T) {
	testenv.Medium(t)
	const memory = 512 << 10
	r := newRestartableWith(t, memory)
	restartUnderFlows(t, r)
	if r.inMemory > memory/2 {
		t.Errorf("a program has kept %d bytes in memory, want at most %d", r.inMemory, memory/2)
	}
	if used := r.spools.used.Load(); used != 0 {
		t.Errorf("the tunnels have left %d bytes on disk, want none", used)
	}
}

// restartUnderFlows restarts both nodes repeatedly, with a tunnel in each combination of states.
func restartUnderFlows(t *testing.T, r *restartable) {
	random := rand.NewChaCha8([32]byte{1})
	restarted, finish := context.WithCancel(t.Context())
	var flows, ready sync.WaitGroup
	defer flows.Wait()
	defer finish()
	start := func(name string, state flowState, from, to *net.TCPConn) {
		data := make([]byte, 1<<20) // half of it exceeds the kernel's buffers
		_, _ = random.Read(data)
		ready.Add(1)
		flows.Go(func() { runFlow(restarted, t, name, state, from, to, data, ready.Done) })
	}

	states := []flowState{flowIdle, flowBusy, flowStalled, flowClosed, flowStalledClosed}
	for _, requests := range states {
		for _, responses := range states {
			if requests.closes() && responses.closes() { // the tunnel would end
				continue
			}
			client, server := r.openFully()
			name := "requests " + string(requests) + ", responses " + string(responses)
			start(name+", at the backend", requests, client, server)
			start(name+", at the client", responses, server, client)
		}
	}
	ready.Wait()

	// The witness shows that the tunnels continue. Some others lag behind it, and are handed over again while paused.
	witness, witnessBackend := r.openFully()
	for range 2 {
		r.startProvider(r.stopProvider())
		r.ping(witness, witnessBackend)

		r.startCaller(r.stopCaller())
		r.ping(witnessBackend, witness)

		backends, clients := r.stopProvider(), r.stopCaller()
		r.startCaller(clients)
		r.startProvider(backends)
		r.ping(witness, witnessBackend)
	}
	finish()
	flows.Wait()

	_, _ = witness.CloseWrite(), witnessBackend.CloseWrite()
	r.forwards.GracefulStop()
	r.awaitIdle()
	for _, calls := range r.trackers {
		wantNoFailures(t, calls, codes.Canceled) // a caller that restarts abandons its attempts to continue
		wantNothingKept(t, calls)
	}
	if !r.spooled[sockets.KindClient] || !r.spooled[sockets.KindBackend] {
		t.Errorf("got spools at %v, want some at both ends", r.spooled)
	}
}

// A connection that is still paused at the next restart counts as paused, and its program need not wait for it.
func TestConnectionThatIsPassedOnIsNotReset(t *testing.T) {
	r := newRestartable(t)
	client, server := r.openFully()
	want := sockets.Outcomes{Paused: 1}
	check := func(whose string, inherited *sockets.Handover) {
		if got := inherited.Outcomes(); got != want || inherited.Unsettled() != 0 {
			t.Errorf("%s: got %+v with %d unsettled, want %+v with none", whose, got, inherited.Unsettled(), want)
		}
	}

	// Each node restarts twice while the other is away.
	backends, clients := r.stopProvider(), r.stopCaller()
	r.startCaller(clients)
	nextClients := r.stopCaller()
	check("the caller", clients)

	r.startProvider(backends)
	nextBackends := r.stopProvider()
	check("the provider", backends)

	r.startProvider(nextBackends)
	r.startCaller(nextClients)
	r.ping(client, server)
	r.ping(server, client)
}

// Release 0.8 does not know the file of a spool, so it must find no token and reset the connection.
func TestSpilledSocketContinuesOnlyWithItsFile(t *testing.T) {
	dir := newSpoolDir(t)
	s := newSocket(testutil.Must(net.Dial("tcp", listen(t).Addr().String())))
	s.token = testToken
	s.spool.tail = []byte("unwritten")
	s.spool.spill(dir)
	var set sockets.Handover
	testutil.NoError(t, s.handOver(&set, sockets.KindClient, pausedEnd{}))
	items := set.TakeKept()
	defer sockets.CloseItems(items)

	if _, end, ok := inheritSocket(sockets.Inherited{Data: items[0].Data}, dir); ok || end.Token != "" {
		t.Errorf("without the file: got ok = %t and the token %q, want neither", ok, end.Token)
	}
	next, _, ok := inheritSocket(sockets.Inherited{Data: items[0].Data, Spool: items[1].File}, dir)
	if got, err := next.spool.peek(make([]byte, 100)); !ok || string(got) != "unwritten" {
		t.Errorf("with the file: got ok = %t, %q and %v; want what was handed over", ok, got, err)
	}
}

func TestChangedRouteResetsItsPausedTunnels(t *testing.T) {
	for name, change := range map[string]func(*config.Rule){
		"service":  func(p *config.Rule) { p.Service = "other" },
		"address":  func(p *config.Rule) { p.Address = "127.0.0.1:0" },
		"protocol": func(p *config.Rule) { p.Protocol = config.ProtocolGRPC },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartable(t)
			client, server := r.openFully()
			change(&r.route)
			if dropped := r.startProvider(r.stopProvider()); dropped != 1 {
				t.Errorf("the next program has dropped %d connections, want 1", dropped)
			}
			wantReset(t, "backend", server)
			wantReset(t, "client", client)
		})
	}
}

func TestChangedForwardResetsItsPausedTunnels(t *testing.T) {
	for name, change := range map[string]func(r *restartable){
		"service":  func(r *restartable) { r.forward.Service = "other" },
		"address":  func(r *restartable) { r.forward.Address = "127.0.0.1:0" },
		"protocol": func(r *restartable) { r.forward.Protocol = config.ProtocolHTTPProxy },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartable(t)
			r.forward.Address = r.address // the key of a port 0 includes the service
			inherited := r.stopCaller()
			inherited.InheritListener(r.address, inherited.TakeListener(sockets.ListenerKey("127.0.0.1:0", "db")))
			r.startCaller(inherited)

			client, _ := r.openFully()
			change(r)
			if dropped := r.startCaller(r.stopCaller()); dropped != 1 {
				t.Errorf("the next program has dropped %d connections, want 1", dropped)
			}
			wantReset(t, "client", client)
		})
	}
}

func TestSocketIsHandedOverWithItsSpool(t *testing.T) {
	l := listen(t)
	s := newSocket(testutil.Must(net.Dial("tcp", l.Addr().String())))
	s.token = testToken
	s.spool.tail = []byte("\nseveral\nlines\n")
	var set sockets.Handover
	testutil.NoError(t, s.handOver(&set, sockets.KindClient, pausedEnd{Service: "db", Address: "unix:a\nb"}))
	item := set.TakeKept()[0]
	defer item.File.Close()

	next, end, ok := inheritSocket(sockets.Inherited{Data: item.Data}, nil)
	if !ok || next.token != s.token || !bytes.Equal(next.spool.tail, s.spool.tail) || end.Service != "db" || end.Address != "unix:a\nb" {
		t.Errorf("got %+v, the spool %q and ok = %t; want what was handed over", end, next.spool.tail, ok)
	}
	for _, malformed := range []string{"", "{\n", `{"token":"short"}` + "\n"} {
		if _, _, ok := inheritSocket(sockets.Inherited{Data: []byte(malformed)}, nil); ok {
			t.Errorf("%q was accepted", malformed)
		}
	}
}

// A socket that was reset before it is inherited has no remote address to compare with the sources.
func TestClientIsResetDuringARestart(t *testing.T) {
	r := newRestartable(t)
	client, _ := r.openFully()
	inherited := r.stopCaller()
	_ = client.SetLinger(0)
	_ = client.Close()

	r.forward.Sources = "127.0.0.0/8"
	r.startCaller(inherited)
	r.openFully()
}

func TestNextProgramResetsTheSocketOfADeniedCaller(t *testing.T) {
	r := newRestartable(t)
	_, server := r.openFully()
	r.route.Allow = config.Allow(otherMember.String())
	r.startProvider(r.stopProvider())
	wantReset(t, "backend", server)
}
