package e2e

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Eight callers with gRPC's retry policy and eight without call a service that six processes provide. Certificates rotate
// throughout, later also with revocation. The most-called process is killed, then another is suspended (SIGSTOP), and then a
// third leaves. With the retry policy, only calls whose response had begun may fail. REPLICAS_SECONDS sets the duration.
func TestCallsSurviveReplicas(t *testing.T) {
	testenv.Long(t)
	quarter := time.Duration(envInt(t, "REPLICAS_SECONDS", 6)) * time.Second / 4
	r := newReplicas(t, 6)
	plain := r.callers(`{"loadBalancingConfig":[{"g2g_query_order":{}}]}`)
	retrying := r.callers(retryUnavailable)
	r.rotate(time.Now().Add(quarter / 2))
	r.beginPhase("with revoke")
	r.revoke = true
	r.rotate(time.Now().Add(quarter / 2))
	for _, fault := range []struct {
		what string
		do   func(*site)
	}{
		{"killed", func(s *site) { s.end(syscall.SIGKILL) }},
		{"stopped", func(s *site) { _ = s.process.Process.Signal(syscall.SIGSTOP) }},
		{"left", func(s *site) { s.stop() }},
	} {
		s, end := r.mostCalled(plain, retrying), time.Now().Add(quarter)
		r.beginPhase(s.name + " is " + fault.what)
		fault.do(s)
		r.sites = slices.DeleteFunc(r.sites, func(l *site) bool { return l == s })
		r.rotate(end)
	}
	plain.end()
	retrying.end()
	t.Logf("%-16s %-48s %s", "", "without a retry policy", "with one")
	for i, what := range r.phases {
		t.Logf("%-16s %-48s %s", what, plain.summary(i), retrying.summary(i))
	}
	for _, c := range retrying.calls {
		// Phase 0, the plain rotation, breaks no connection, so no call may fail in it. In the later phases, a call may fail
		// only if its response had begun.
		if c.err != nil && (c.phase == 0 || !c.committed) {
			t.Errorf("%s: %v after %s", r.phases[c.phase], c.err, c.took)
		}
	}
	if !slices.ContainsFunc(plain.calls, func(c endedCall) bool { return c.err != nil }) {
		t.Error("no call was in flight on a provider that failed, so the test proves nothing")
	}
}

const retryUnavailable = `{"loadBalancingConfig":[{"g2g_query_order":{}}],"methodConfig":[{"name":[{"service":"test.Echo"}],"retryPolicy":{
	"maxAttempts":5,"initialBackoff":"0.01s","maxBackoff":"0.1s","backoffMultiplier":2,"retryableStatusCodes":["UNAVAILABLE"]}}]}`

// replicas are processes that serve test.Echo, and a node in this process that calls it.
type replicas struct {
	t      *testing.T
	own    *node.Node
	sites  []*site // still running
	turn   int     // of the rotations
	revoke bool    // whether every second rotation revokes
	phases []string
	phase  atomic.Int32
}

// newReplicas starts n processes and the calling node, and returns once that node knows all n as providers.
func newReplicas(t *testing.T, n int) *replicas {
	t.Helper()
	r := &replicas{t: t, phases: []string{"plain rotation"}}
	for i := range n {
		s := newSite(t, fmt.Sprint("n", i))
		s.program = "g2g-echo"
		r.sites = append(r.sites, s)
	}
	network(t, r.sites)
	ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
	defer cancel()
	cfg := config.Default()
	cfg.Name, cfg.Gossip.Listen, cfg.Register.Listen = "own", "127.0.0.1:0", "127.0.0.1:0"
	var err error
	r.own, err = node.Start(ctx, filepath.Join(t.TempDir(), "own"), cfg, node.Options{Token: r.sites[0].run("nominate", "-q")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.own.Close(); err != nil {
			t.Error(err)
		}
	})
	for {
		list, err := r.own.Providers(ctx, "test.Echo", node.Allow("*"))
		if err != nil {
			t.Fatal(err)
		}
		if len(list.Peers) == n {
			break
		}
		select {
		case <-list.Changed:
		case <-ctx.Done():
			t.Fatalf("found %d providers, want %d", len(list.Peers), n)
		}
	}
	return r
}

// beginPhase starts a named phase, to which all calls that end from now on belong.
func (r *replicas) beginPhase(phase string) {
	r.phases = append(r.phases, phase)
	r.phase.Add(1)
}

// mostCalled returns the process that received most of the latest calls.
func (r *replicas) mostCalled(callers ...*callers) *site {
	calls := map[string]int{}
	for _, c := range callers {
		c.mu.Lock()
		for _, e := range c.calls[max(0, len(c.calls)-40):] {
			calls[e.address]++
		}
		c.mu.Unlock()
	}
	called := map[string]int{}
	for _, p := range r.own.Near("test.Echo") {
		called[p.Name] = calls[p.Addresses[0]]
	}
	if slices.Max(slices.Collect(maps.Values(called))) == 0 {
		r.t.Fatalf("no provider has the address of a call: %v", calls)
	}
	return slices.MaxFunc(r.sites, func(a, b *site) int { return cmp.Compare(called[a.name], called[b.name]) })
}

// rotate rotates the certificate of one node after another, until end.
func (r *replicas) rotate(end time.Time) {
	r.t.Helper()
	ticks := time.NewTicker(250 * time.Millisecond)
	defer ticks.Stop()
	for ; time.Now().Before(end); <-ticks.C {
		r.turn++
		revoke := r.revoke && r.turn%2 == 0
		// After every process has had its turn, the calling node has one.
		if i := r.turn % (len(r.sites) + 1); i < len(r.sites) {
			r.sites[i].ask(func(ctx context.Context, c *api.Client) error {
				_, err := c.Rotate(ctx, revoke)
				return err
			})
		} else if _, err := r.own.Rotate(context.Background(), revoke); err != nil {
			r.t.Error(err)
		}
	}
}

// callers make calls one after another, without a deadline. Each takes 20 ms at the server.
type callers struct {
	conn *grpc.ClientConn
	stop context.CancelFunc
	all  sync.WaitGroup

	mu    sync.Mutex
	calls []endedCall
}

type endedCall struct {
	address string // of the provider of the last attempt
	phase   int32  // in which it ended
	took    time.Duration
	err     error

	committed bool // the response had begun, after which gRPC does not retry
}

// callers starts eight callers that use the given gRPC service config.
func (r *replicas) callers(serviceConfig string) *callers {
	r.t.Helper()
	conn, err := r.own.NewClientAllowing("g2g:///test.Echo", node.Allow("*"), grpc.WithDefaultServiceConfig(serviceConfig))
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &callers{conn: conn, stop: stop}
	for range 8 {
		c.all.Go(func() {
			for ctx.Err() == nil {
				c.call(&r.phase)
			}
		})
	}
	r.t.Cleanup(c.end)
	return c
}

func (c *callers) call(phase *atomic.Int32) {
	var e endedCall
	began := time.Now()
	var header metadata.MD
	var provider peer.Peer
	request := durationpb.New(20 * time.Millisecond)
	e.err = c.conn.Invoke(context.Background(), echoUnary, request, new(durationpb.Duration), grpc.Header(&header), grpc.Peer(&provider))
	e.address = fmt.Sprint(provider.Addr)
	e.phase, e.took, e.committed = phase.Load(), time.Since(began), len(header) > 0
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, e)
}

func (c *callers) end() {
	c.stop()
	c.all.Wait()
	_ = c.conn.Close()
}

// summary describes the calls that ended in a phase.
func (c *callers) summary(phase int) string {
	calls, failed, longest := 0, 0, time.Duration(0)
	for _, e := range c.calls {
		if int(e.phase) != phase {
			continue
		}
		calls++
		longest = max(longest, e.took)
		if e.err != nil {
			failed++
		}
	}
	return fmt.Sprintf("%d of %d calls failed, the longest took %s", failed, calls, longest.Round(time.Millisecond))
}
