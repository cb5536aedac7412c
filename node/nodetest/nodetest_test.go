package nodetest_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// This is how an application tests with nodetest. Five nodes offer a service, and one of them calls it while the others
// stop.
func TestFiveNodes(t *testing.T) {
	nodes := nodetest.Start(t, 5, func(_ int, _ *node.Config, opt *node.Options) {
		opt.Services = func(r grpc.ServiceRegistrar) { healthpb.RegisterHealthServer(r, health.NewServer()) }
		opt.Allow = map[string]node.AllowList{"*": node.Allow("*")}
	})
	conn, err := nodes[4].NewClientAllowing("g2g:///grpc.health.v1.Health", node.Allow("*"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, n := range nodes[:4] { // the last call is made with one other node left
		answer, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		if err != nil || answer.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("health check: got %v, %v; want SERVING", answer, err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Application nodes start without a publisher, and accept the test's first Publish right away.
func TestApplicationNodes(t *testing.T) {
	testenv.Medium(t)
	nodes := nodetest.Start(t, 3, func(_ int, cfg *node.Config, _ *node.Options) { cfg.Signature.Source = "application" })
	nodes.Restart(2)
	for _, n := range nodes {
		if _, err := n.PublishSummary(t.Context(), node.Summary{Mean: []float64{1}, Histogram: []float64{1}, Count: 1}); err != nil {
			t.Error(err)
		}
	}
}

// Start must not overwrite a data signature that the test published, even while it waits for another node.
func TestApplicationNodeWithItsOwnPublisher(t *testing.T) {
	testenv.Medium(t)
	published := make(chan error, 1)
	nodes := nodetest.Start(t, 2, func(i int, cfg *node.Config, opt *node.Options) {
		cfg.Signature.Source = "application"
		if i > 0 {
			return
		}
		opt.Setup = func(n *node.Node) error {
			go func() {
				<-(&host.Node{Node: n}).Entered()
				_, err := n.PublishSummary(t.Context(), node.Summary{Mean: []float64{1}, Histogram: []float64{1}, Count: 7})
				published <- err
			}()
			return nil
		}
	})
	if err := <-published; err != nil {
		t.Fatal(err)
	}
	if s, err := (*instance.Handle)(nodes[0]).Instance().Heartbeat.Show(t.Context(), node.ID{}); err != nil || s.Count != 7 {
		t.Errorf("got count %d, error %v; want 7", s.Count, err)
	}
}

// A crashed node tells no one, so its peers find it dead. A restart brings it back with fresh state and a new Run.
func TestCrashAndRestart(t *testing.T) {
	testenv.Medium(t)
	starts := make([]int, 3)
	nodes := nodetest.Start(t, len(starts), func(i int, _ *node.Config, _ *node.Options) { starts[i]++ })
	nodes[1:].SetRoles("db")
	before := nodes[2].Info()
	peerOf := func(n *node.Node) node.Peer {
		return lists.Find(testutil.Must(nodes[0].Peers(t.Context())), func(p node.Peer) bool { return p.ID == n.ID() })
	}
	firstRun := peerOf(nodes[2]).Run

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	events := nodes[0].Events(ctx)
	nodes[1:].Crash(1)
	for e := range events {
		if e.Peer == nodes[2].ID() && (e.Kind == node.EventDead || e.Kind == node.EventLeft) {
			break
		}
	}
	if state := peerOf(nodes[2]).State; state != node.StateDead {
		t.Errorf("the crashed node is %s, want dead", state)
	}

	nodes[1:].Restart(1)
	nodes.Restart(1) // which is running
	after := peerOf(nodes[2])
	if after.State != node.StateAlive || after.Run == firstRun || !after.Roles.Has("db") || nodes[2].Info().ID != before.ID {
		t.Errorf("after the restart: got %+v, want the same member alive, with its role and another Run than %d", after, firstRun)
	}
	for _, n := range nodes {
		if list := testutil.Must(n.Providers(ctx, "any.Service", node.Allow("*"))); !list.Complete {
			t.Errorf("the list of %s is not complete after Restart", n.Info().Name)
		}
	}
	if want := []int{1, 2, 2}; !slices.Equal(starts, want) {
		t.Errorf("the function was called %v times, want %v", starts, want)
	}

	// An evicted node keeps running, but learns no more roles.
	testutil.NoError(t, nodes[0].Evict(ctx, nodes[2].ID(), ""))
	nodes[:2].SetRoles("web")
}
