package node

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

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// callDeadline is the time that each new connection or call of the workload has.
const callDeadline = 10 * time.Second

// A workload keeps one session open, and starts a new connection and a gRPC call every second.
type workload struct {
	cuts, connections, calls atomic.Int64 // that have failed
}

func (w *workload) run(ctx context.Context, running *sync.WaitGroup, dial dialFunc, call func() error) {
	everySecond := func(failures *atomic.Int64, attempt func() error) {
		for chans.Sleep(ctx, time.Second) {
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
		for chans.Sleep(ctx, time.Second) {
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
	for worked := false; chans.Sleep(ctx, time.Second); worked = true {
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

// A comparison holds the results of one workload on three paths.
type comparison struct {
	plain, patient, impatient workload
	impairments, verdicts     atomic.Int64
}

// The same workload runs over plain connections and through g2g, while the link of one end has outages of up to
// 30 s, loses packets or queues them. g2g must cut no session, and fail hardly more calls. A second caller is not
// patient, which shows what the false verdicts would cost. Run with -v for the figures.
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
				// An attempt can lose the second between two probes, and a handshake, at the end of an impairment.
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

// compareWithTCP impairs the provider's link with an even seed, and the links of the callers with an odd one.
func compareWithTCP(nw *testNetwork, seed uint64) *comparison {
	n, c := newOutageNetwork(nw, seed), new(comparison)
	defer n.close()
	n.provider = n.addProvider()
	n.caller = n.addCaller()
	hasty := n.addCaller(impatient)
	n.converge()

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	dial, call, stopPlain := n.servePlain()
	defer stopPlain()
	c.plain.run(ctx, &running, dial, call)
	for from, w := range map[*testNode]*workload{n.caller: &c.patient, hasty: &c.impatient} {
		conn := from.newClient("test.Echo")
		nw.t.Cleanup(func() { _ = conn.Close() })
		w.run(ctx, &running, n.tunnels(from)["forward"], func() error { return callWithin(conn, callDeadline) })
	}

	impaired := [][]*testNode{{n.provider}, {n.caller, hasty}}[seed%2]
	random := rand.New(rand.NewPCG(seed, 11))
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	n.advance(5 * time.Second)
	for i := range 6 {
		var length time.Duration
		switch i % 3 {
		case 0:
			length = between(time.Second, 30*time.Second)
			n.cut(length, impaired...)
		case 1:
			length = between(10*time.Second, 30*time.Second)
			n.impair(impairment{loss: 0.3 * random.Float64()}, length, impaired...)
		case 2:
			length = between(10*time.Second, 30*time.Second)
			n.impair(impairment{queue: between(0, 1500*time.Millisecond)}, length, impaired...)
		}
		c.impairments.Add(1)
		n.advance(length + between(5*time.Second, 30*time.Second))
	}
	stop()
	running.Wait()
	for _, detail := range n.caller.events.Ring.Since(never, time.Now()) {
		if detail.Kind == gossip.KindDead && detail.Peer == n.provider.ID() {
			c.verdicts.Add(1)
		}
	}
	return c
}

// servePlain runs an echo server and a gRPC server on the provider's host, and returns how the caller's host
// uses them without g2g.
func (n *outageNetwork) servePlain() (dial dialFunc, call func() error, stop func()) {
	echo, calls := testutil.Must(n.provider.host.Listen(":0")), testutil.Must(n.provider.host.Listen(":0"))
	go n.serveEcho(echo)
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(calls) }()
	conn := testutil.Must(grpc.NewClient("passthrough:///"+calls.Addr().String(),
		grpc.WithContextDialer(n.caller.dial), grpc.WithTransportCredentials(insecure.NewCredentials())))
	dial = func(ctx context.Context) (net.Conn, error) { return n.caller.dial(ctx, echo.Addr().String()) }
	call = func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callDeadline)
		defer cancel()
		_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		return err
	}
	return dial, call, func() {
		_, _ = conn.Close(), echo.Close()
		server.Stop()
	}
}
