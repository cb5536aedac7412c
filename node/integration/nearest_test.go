package integration

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A caller measures the latency to the providers of its service before other peers, so within four seconds it calls the
// nearest ones. This holds after a join, after a restart, and when a nearer provider appears.
func TestNewCallerFindsTheNearestProviders(t *testing.T) {
	testenv.Long(t)
	const home, near, far, distant = 0, 1, 2, 3 // regions, in order of their latency from home
	// The network starts with one node, in the far region, and has 5% jitter.
	inRegions(t, 1, .05, func(int) int { return far }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		var served [len(bands)]atomic.Int64
		provide := func(region int) {
			nodes = append(nodes, nw.joinServer(len(nodes), nodes[0], func(tn *testNode) {
				m.move(tn, region)
				tn.services = (&echoService{onCaller: func(node.Caller) { served[region].Add(1) }}).register
			}))
		}
		// Only two of the providers are near, and they join last.
		for _, region := range append(slices.Repeat([]int{far, distant}, testenv.ByTier(6, 6, 30)), near, near) {
			provide(region)
		}
		nw.settle()
		// expect connects the caller, runs afterConnect, and calls for four seconds. It then checks that
		// nearly all calls go to the providers in region.
		expect := func(what string, caller *testNode, region int, afterConnect func()) {
			conn := caller.newClient("test.Echo")
			defer conn.Close()
			conn.Connect()
			afterConnect()
			for began := time.Now(); time.Since(began) < 4*time.Second; nw.advance(100 * time.Millisecond) {
				testutil.NoError(nw.t, callEcho(conn, 0))
			}
			served[region].Store(0)
			for range 20 {
				testutil.NoError(nw.t, callEcho(conn, 0))
			}
			if n := served[region].Load(); n < 18 {
				nw.t.Errorf("%s: %d of 20 calls went to the nearest group, want at least 18", what, n)
			}
		}
		atHome := func(tn *testNode) { m.move(tn, home) }
		server := nw.joinServer(100, nodes[0], atHome)
		expect("new server", server, near, func() {})
		client := nw.joinClient(101, nodes[0], atHome)
		expect("new client", client, near, func() {})
		for _, caller := range []*testNode{server, client} {
			caller.stop()
			caller.start()
			expect("restarted "+caller.name, caller, near, func() {})
		}
		expect("later provider", client, home, func() { provide(home) })
		stopAll(append(nodes[1:], server, client))
	})
}
