package nodetest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// soleService has one provider, whereas stockService has two.
const soleService = "shop.Billing"

// TestEveryMemberIsReplaced replaces all members of a network larger than the view, oldest first, as a rolling update
// does: a new member starts, and two seconds later the one that it replaces shuts down. That includes the token's
// issuer, the callers and all providers. No call may fail, and no member may be reported dead.
func TestEveryMemberIsReplaced(t *testing.T) {
	if !testenv.ByTier(false, false, true) {
		t.Skip("takes two minutes: set TESTENV_TIER=soak")
	}

	const members, callerSpacing = 64, 4
	testutil.Bubble(t, func(t *testing.T) {
		r := &rollingUpdate{fleet: newFleet(t), began: time.Now(), endCalls: map[*node.Node]func(){}}
		r.viewLimit = 24
		defer r.end()

		r.watch(r.add("old-0", node.Options{Found: "test"}))
		r.token = r.standingToken().Reveal()
		for i := 1; i < members; i++ {
			r.join("old", i)
		}
		time.Sleep(10 * time.Second)
		r.reachesAll(r.nodes[0])
		for i := 0; i < members; i += callerSpacing {
			r.startCalls(r.nodes[i])
		}

		for i, old := range slices.Clone(r.nodes) {
			replacement := r.join("new", i)
			if i%callerSpacing == 0 {
				r.startCalls(replacement)
			}
			time.Sleep(2 * time.Second)
			if endCalls := r.endCalls[old]; endCalls != nil {
				endCalls()
			}
			r.stop(old)
		}

		// A node that missed a leave needs time to reach a verdict.
		time.Sleep(5 * time.Minute)
		r.reachesAll(r.nodes[0])
	})
}

// A rollingUpdate is a fleet whose members make calls and have their events watched.
type rollingUpdate struct {
	*fleet
	began    time.Time
	token    string
	endCalls map[*node.Node]func() // each waits for the caller's last call
	watchers sync.WaitGroup
	made     atomic.Int64 // calls
}

// join starts member i of a generation through the oldest running member. The providers of stockService are among the
// first members, and that of soleService joins when the views are full.
func (r *rollingUpdate) join(generation string, i int) *node.Node {
	opt := node.Options{Token: r.token, At: r.nodes[0].Info().Register, Allow: openServices}
	switch i {
	case 1, 2:
		opt.Services = serveStock
	case r.viewLimit + 3:
		opt.Services = func(registrar grpc.ServiceRegistrar) {
			desc := grpc_health_v1.Health_ServiceDesc
			desc.ServiceName = soleService
			registrar.RegisterService(&desc, health.NewServer())
		}
	}

	n := r.add(fmt.Sprint(generation, "-", i), opt)
	r.watch(n)
	return n
}

// watch fails the test for every dead event of the node, until it stops.
func (r *rollingUpdate) watch(n *node.Node) {
	name, events := n.Info().Name, n.Events(r.Context())
	r.watchers.Go(func() {
		for e := range events {
			if e.Kind == node.EventDead {
				r.Errorf("at %s, %s reported %s as dead: %s", time.Since(r.began), name, e.Name, e.Detail)
			}
		}
	})
}

// startCalls has the node call each service twice a second, without retries.
func (r *rollingUpdate) startCalls(n *node.Node) {
	name := n.Info().Name
	var ended atomic.Bool
	var caller sync.WaitGroup
	r.endCalls[n] = func() {
		ended.Store(true)
		caller.Wait()
	}

	for _, service := range []string{stockService, soleService} {
		conn := testutil.Must(n.NewClientAllowing("g2g:///"+service, node.Allow("*")))
		caller.Go(func() {
			defer conn.Close()
			for ; !ended.Load(); time.Sleep(time.Second / 2) {
				ctx, cancel := context.WithTimeout(r.Context(), 3*time.Second)
				err := conn.Invoke(ctx, "/"+service+"/Check", &grpc_health_v1.HealthCheckRequest{}, &grpc_health_v1.HealthCheckResponse{})
				if err != nil {
					r.Errorf("at %s, a call from %s to %s failed: %v", time.Since(r.began), name, service, err)
				}
				cancel()
				r.made.Add(1)
			}
		})
	}
}

// end stops the calls, and then the nodes.
func (r *rollingUpdate) end() {
	for _, endCalls := range r.endCalls {
		endCalls()
	}
	r.Logf("%d calls in %s", r.made.Load(), time.Since(r.began))

	r.close()
	r.watchers.Wait()
}
