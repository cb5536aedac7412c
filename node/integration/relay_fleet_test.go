package integration

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// fleetAtDefaultRate is the largest fleet that these tests run at the default relay.rate.
const fleetAtDefaultRate = 64

// runFleet runs f on size members that reach each other only through one relay, pub. The relay has no rate limit while
// they join, which takes less than a minute. The limit is then set as the deployment guide says.
func runFleet(t *testing.T, size int, f func(n *natNetwork, pub *testNode)) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		pub := n.public[0]
		pub.changeRelay(func(c *config.Relay) { c.Rate = 0 })
		for range size {
			n.addEdge(func(tn *testNode) { tn.cfg.Relay.Use = []string{pub.name} })
			n.advance(150 * time.Millisecond)
		}
		for range 2 {
			n.relayedRate("joined", 10*time.Second)
		}
		rate := config.Default().Relay.Rate
		if size > fleetAtDefaultRate {
			rate = config.Bytes(size) * 8 << 10
		}
		pub.changeRelay(func(c *config.Relay) { c.Rate = rate })
		f(n, pub)
		var stops sync.WaitGroup // kill them all at once, or the survivors would gossip about each death
		for _, tn := range n.all() {
			stops.Go(tn.kill)
		}
		stops.Wait()
	})
}

// relayedRate advances time by period, and logs and returns the bytes per second that the relay carried meanwhile.
func (n *natNetwork) relayedRate(phase string, period time.Duration) config.Bytes {
	before := n.public[0].adminSnapshot().Relaying.Bytes
	n.advance(period)
	s := n.public[0].adminSnapshot().Relaying
	rate := config.Bytes(float64(s.Bytes-before) / period.Seconds())
	n.t.Logf("%s, %s: %d KB/s, then %d members and %d connections", phase, period, rate/1000, len(s.Edges), s.Connections)
	return rate
}

// expectIdleFleet checks that gossip uses at most three quarters of the relay's rate, and that every edge is alive and can
// be called.
func (n *natNetwork) expectIdleFleet() {
	t, pub, size := n.t, n.public[0], len(n.edges)
	if n.relayedRate("idle", 10*time.Second) > pub.cfg.Relay.Rate*3/4 || pub.adminSnapshot().Relaying.Throttled {
		t.Errorf("gossip does not fit into %s a second", pub.cfg.Relay.Rate)
	}
	results := make(chan error)
	for i, from := range n.edges {
		conn := from.dialPeer(n.edges[(i+1)%size].name)
		go func() { results <- callEcho(conn, 0) }()
	}
	for range size {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	if slices.ContainsFunc(n.all(), func(tn *testNode) bool { return tn.alivePeers() != size }) {
		t.Error("a node does not list all others as alive")
	}
}

// Within 30 s of a restart of its only relay, a fleet is idle and connected again, and an edge has the same member record.
func TestRelayOfAFleetRestarts(t *testing.T) {
	runFleet(t, testenv.ByTier(0, 34, 96), func(n *natNetwork, pub *testNode) {
		record := n.edges[0].parts.Self.MemberRecord()
		pub.stop()
		n.advance(time.Second)
		pub.start()
		n.relayedRate("restarted", 30*time.Second)
		n.expectIdleFleet()
		if n.edges[0].parts.Self.MemberRecord() != record {
			t.Error("the restart changed an edge's member record")
		}
	})
}

// One relay carries the gossip and calls of a whole fleet. The test also logs how much memory the relay uses.
//
// That memory is what the process frees when only the relay stops. Idle traffic is measured for 10 s, starting 70 s
// after the joins. In the soak tier, the test takes about ten minutes and 12 GB with GOGC=300.
func TestOneRelayServesAFleet(t *testing.T) {
	serial(t)
	runFleet(t, testenv.ByTier(0, fleetAtDefaultRate, relay.MaxEdges), func(n *natNetwork, pub *testNode) {
		for range 5 { // until the connections of the joins have expired
			n.relayedRate("settling", 10*time.Second)
		}
		n.expectIdleFleet()
		n.frozen[pub].Store(true) // so that the members keep their ends of the connections
		before := heapAndStacks()
		pub.kill()
		t.Logf("the relay held %d MB of heap and stacks", (before-heapAndStacks())/1e6)
	})
}

// heapAndStacks returns the bytes of live heap and goroutine stacks in the process.
func heapAndStacks() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}
