package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// callDeadline is the timeout of each new connection or call of a workload.
const callDeadline = 10 * time.Second

// A workload keeps one session open, and starts a new connection and a gRPC call every second.
type workload struct {
	cuts, connections, calls atomic.Int64 // counts of cut sessions, failed connections and failed calls
}

// run starts the workload in the background, until ctx ends. A session that is cut is opened again.
func (w *workload) run(ctx context.Context, running *sync.WaitGroup, dial dialFunc, call func() error) {
	everySecond := func(failures *atomic.Int64, attempt func() error) {
		for base.Sleep(ctx, time.Second) {
			running.Go(func() {
				if attempt() != nil {
					failures.Add(1)
				}
			})
		}
	}
	running.Go(func() { everySecond(&w.connections, func() error { return echoOnce(dial, callDeadline) }) })
	running.Go(func() { everySecond(&w.calls, call) })
	running.Go(func() {
		for base.Sleep(ctx, time.Second) {
			if conn, err := dial(ctx); err == nil && holdSession(ctx, conn) {
				w.cuts.Add(1)
			}
		}
	})
}

// holdSession exchanges a byte every second until ctx ends, and reports whether a working connection broke first.
func holdSession(ctx context.Context, conn net.Conn) (cut bool) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for worked := false; base.Sleep(ctx, time.Second); worked = true {
		_, _ = conn.Write([]byte{1}) // the read fails too
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			return worked && ctx.Err() == nil
		}
	}
	return false
}

func (w *workload) add(other *workload) {
	w.cuts.Add(other.cuts.Load())
	w.connections.Add(other.connections.Load())
	w.calls.Add(other.calls.Load())
}

func (w *workload) String() string {
	return fmt.Sprintf("%d sessions cut, %d connections and %d calls failed", w.cuts.Load(), w.connections.Load(), w.calls.Load())
}

// A comparison holds the results of the same workload without g2g, through a patient caller and through an impatient one.
// It also counts the link impairments, and how often the patient caller declared the provider dead.
type comparison struct {
	plain, patient, impatient workload
	impairments, verdicts     atomic.Int64
}

// The same workload runs over plain connections and through g2g, while the link of one end has outages of up to 30 s,
// loses packets or queues them. g2g must cut no more sessions than plain TCP, and may fail at most two more calls and
// connections per impairment. A second caller is impatient, which shows what it would cost to end work whenever a peer is
// falsely declared dead. Run with -v for the figures.
func TestLinksCompareWithTCP(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	total := new(comparison)
	t.Cleanup(func() {
		t.Logf("%d impairments, %d verdicts of dead\nplain: %s\npatient: %s\nimpatient: %s",
			total.impairments.Load(), total.verdicts.Load(), &total.plain, &total.patient, &total.impatient)
	})
	for seed := range testenv.ByTier[uint64](0, 4, 30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runNetwork(t, 25*time.Millisecond, func(nw *testNetwork) {
				c := compareWithTCP(nw, seed)
				// When an impairment ends, g2g can lose the second between two probes, and the time for a handshake.
				slack := 2 * c.impairments.Load()
				if c.patient.cuts.Load() > c.plain.cuts.Load() ||
					c.patient.connections.Load() > c.plain.connections.Load()+slack || c.patient.calls.Load() > c.plain.calls.Load()+slack {
					t.Errorf("through g2g, %s; over plain connections, %s", &c.patient, &c.plain)
				}
				total.plain.add(&c.plain)
				total.patient.add(&c.patient)
				total.impatient.add(&c.impatient)
				total.impairments.Add(c.impairments.Load())
				total.verdicts.Add(c.verdicts.Load())
			})
		})
	}
}

// compareWithTCP runs the three workloads through six random impairments, and returns their results. It impairs the
// provider's link if the seed is even, and the links of both callers if it is odd.
func compareWithTCP(nw *testNetwork, seed uint64) *comparison {
	n := newOutageNetwork(nw, seed)
	c := new(comparison)
	defer n.close()
	n.provider = n.addProvider()
	n.caller = n.addCaller()
	impatientCaller := n.addCaller(impatient)
	n.converge()

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	dial, call, stopPlain := n.servePlain()
	defer stopPlain()
	c.plain.run(ctx, &running, dial, call)
	for from, w := range map[*testNode]*workload{n.caller: &c.patient, impatientCaller: &c.impatient} {
		conn := from.newClient("test.Echo")
		nw.t.Cleanup(func() { _ = conn.Close() })
		w.run(ctx, &running, n.tunnels(from)["forward"], func() error { return callWithin(conn, callDeadline) })
	}

	impaired := [][]*testNode{{n.provider}, {n.caller, impatientCaller}}[seed%2]
	random := rand.New(rand.NewPCG(seed, 11))
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	n.advance(5 * time.Second)
	for i := range 6 {
		var length time.Duration
		switch i % 3 {
		case 0: // an outage
			length = between(time.Second, 30*time.Second)
			n.cut(length, impaired...)
		case 1: // packet loss of up to 30%
			length = between(10*time.Second, 30*time.Second)
			n.impair(impairment{loss: 0.3 * random.Float64()}, length, impaired...)
		case 2: // queueing delay
			length = between(10*time.Second, 30*time.Second)
			n.impair(impairment{queue: between(0, 1500*time.Millisecond)}, length, impaired...)
		}
		c.impairments.Add(1)
		n.advance(length + between(5*time.Second, 30*time.Second))
	}
	stop()
	running.Wait()
	for _, event := range n.caller.parts.Events.Ring.Since(never, time.Now()) {
		if event.Kind == gossip.KindDead && event.Peer == n.provider.ID() {
			c.verdicts.Add(1)
		}
	}
	return c
}

// servePlain runs an echo server and a gRPC server on the provider's host, and returns how the caller's host
// uses them without g2g.
func (n *outageNetwork) servePlain() (dial dialFunc, call func() error, stop func()) {
	echoListener := testutil.Must(n.provider.host.Listen(":0"))
	grpcListener := testutil.Must(n.provider.host.Listen(":0"))
	go n.serveEcho(echoListener)
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(grpcListener) }()
	conn := testutil.Must(grpc.NewClient("passthrough:///"+grpcListener.Addr().String(),
		grpc.WithContextDialer(n.caller.dial), grpc.WithTransportCredentials(insecure.NewCredentials())))
	dial = func(ctx context.Context) (net.Conn, error) { return n.caller.dial(ctx, echoListener.Addr().String()) }
	call = func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callDeadline)
		defer cancel()
		_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		return err
	}
	return dial, call, func() {
		_, _ = conn.Close(), echoListener.Close()
		server.Stop()
	}
}
