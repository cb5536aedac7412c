package gossip

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// converged is a condition for waitFor. It returns "" if every running node knows that its active peers list the
// same members as alive.
func (nw *testNetwork) converged() string {
	for _, a := range nw.nodes {
		if a.Machine != nil && !a.Snapshot(nw.now).Converged {
			return fmt.Sprintf("%s has not converged with %d of its %d active peers", a.name, len(a.Snapshot(nw.now).Disagree), len(a.active.ids))
		}
	}
	return ""
}

// injectFaults runs the network for d with random loss, latency, partitions, crashes, leaves and restarts.
func (nw *testNetwork) injectFaults(d time.Duration) {
	nw.loss = nw.random.Float64() / 3
	maxLatency := time.Duration(1+nw.random.IntN(300)) * time.Millisecond
	nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(maxLatency))) }
	for end := nw.now.Add(d); nw.now.Before(end); nw.advance(time.Duration(nw.random.IntN(8000)) * time.Millisecond) {
		a := nw.nodes[nw.random.IntN(len(nw.nodes))]
		switch nw.random.IntN(6) {
		case 0: // split the network at random
			side := map[*testNode]bool{}
			for _, b := range nw.nodes {
				side[b] = nw.random.IntN(2) == 0
			}
			nw.partitioned = func(x, y *testNode) bool { return side[x] != side[y] }
		case 1: // isolate one node
			nw.partitioned = func(x, y *testNode) bool { return x == a || y == a }
		case 2: // end the partition
			nw.partitioned = func(_, _ *testNode) bool { return false }
		case 3:
			if a.Machine != nil {
				a.kill()
			}
		case 4:
			if a.Machine != nil {
				a.step(func() { a.Leave(nw.now) })
				a.kill()
			}
		case 5:
			if a.Machine == nil {
				a.start()
			}
		}
	}
}

// heal ends all faults and starts the stopped nodes.
func (nw *testNetwork) heal() {
	nw.loss = 0
	nw.partitioned = func(_, _ *testNode) bool { return false }
	nw.latency = func(*rand.Rand) time.Duration { return 10 * time.Millisecond }
	for _, a := range nw.nodes {
		if a.Machine == nil {
			a.start()
		}
	}
}

// maxPenalty is how long a flapping peer may stay listed as dead, if it failed three times during the faults and
// sent few heartbeats meanwhile.
const maxPenalty = time.Minute

// During random faults, checkInvariants and checkMessage must hold. After they end, every node must list all
// others as alive again.
func TestNetworkRecoversFromRandomFaults(t *testing.T) {
	t.Parallel()
	for seed, n := range []int{5, 5, 5, 8, 13, 20, 60} {
		t.Run(fmt.Sprintf("seed %d, %d nodes", seed, n), func(t *testing.T) {
			if n > 8 {
				testenv.Long(t)
			}
			nw := newNetwork(t, uint64(seed))
			nw.startServers(n)
			afterStart := nw.waitFor(30*time.Second, nw.allAlive)
			nw.injectFaults(time.Duration(max(1, 4-n/16)) * time.Minute) // shorter for a large network
			nw.heal()
			afterFaults := nw.waitFor(maxPenalty, nw.allAlive)
			untilConverged := nw.waitFor(time.Minute, nw.converged)
			t.Logf("all alive %s after the start and %s after the faults; converged %s later",
				afterStart, afterFaults, untilConverged)
		})
	}
}

// A network is partitioned for a minute. Each half lists its own members as alive and the other half as dead,
// except that an isolated node declares nobody dead, because the fault may be its own. The halves then merge.
func TestPartitionHalvesDeclareEachOtherDead(t *testing.T) {
	testenv.Long(t)
	for _, n := range []int{2, 5, 6, 30} {
		nw := newNetwork(t, uint64(n))
		nw.startServers(n)
		nw.waitFor(30*time.Second, nw.allAlive)
		inFirstHalf := map[*testNode]bool{}
		for i, a := range nw.nodes {
			inFirstHalf[a] = i < n/2
		}
		nw.partitioned = func(a, b *testNode) bool { return inFirstHalf[a] != inFirstHalf[b] }
		nw.advance(time.Minute)
		for i, a := range nw.nodes {
			own, other := n/2, n-n/2 // the sizes of a's half and of the other
			if i >= n/2 {
				own, other = other, own
			}
			if own == 1 {
				other = 0 // an isolated node declares nobody dead
			}
			if alive, dead := a.states()[view.Alive], a.states()[view.Dead]; alive != own-1 || dead != other {
				t.Errorf("%d nodes: %s lists %d alive and %d dead, want %d and %d", n, a.name, alive, dead, own-1, other)
			}
		}
		nw.partitioned = func(_, _ *testNode) bool { return false }
		took := nw.waitFor(time.Minute, nw.allAlive)
		t.Logf("%d nodes: merged after %s", n, took)
	}
}

// states counts the peers in the node's view by state.
func (tn *testNode) states() map[view.State]int {
	states := map[view.State]int{}
	for _, e := range tn.view.Entries() {
		states[e.State]++
	}
	return states
}

// Every node is killed, and all restart at the same moment. Within 10 s, each lists all others as alive again.
func TestNetworkRecoversAfterAllNodesCrash(t *testing.T) {
	nw := newNetwork(t, 1)
	nw.startServers(16)
	nw.waitFor(30*time.Second, nw.allAlive)
	nw.advance(10 * time.Second)
	for _, a := range nw.nodes {
		a.kill()
	}
	nw.advance(time.Second)
	nw.heal() // starts all nodes
	took := nw.waitFor(10*time.Second, nw.allAlive)
	t.Logf("all alive again after %s", took)
}

// A seed reproduces a run, including its random faults.
func TestSameSeedSameTrace(t *testing.T) {
	testenv.Long(t)
	traces := map[string]bool{}
	for range 3 {
		nw := newNetwork(t, 42)
		nw.startServers(12)
		nw.injectFaults(time.Minute)
		nw.heal()
		nw.advance(time.Minute)
		traces[nw.traceHash()] = true
	}
	if len(traces) != 1 {
		t.Errorf("three runs with one seed gave %d different traces, want 1", len(traces))
	}
}

// In an idle network of n nodes, each node's timer wakeups (turns) and requests per minute are bounded.
func TestIdleNetworkDoesLittleWork(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct{ n, turns, requests int }{
		{n: 1, turns: 170, requests: 0},
		{n: 5, turns: 400, requests: 140},
		{n: 40, turns: 400, requests: 200},
	} {
		nw := newNetwork(t, 7)
		nw.startServers(c.n)
		nw.advance(2 * time.Minute)
		for _, a := range nw.nodes {
			a.advances, a.sent = 0, map[string]int{}
		}
		nw.advance(time.Minute)
		for _, a := range nw.nodes {
			requests := 0
			for _, n := range a.sent {
				requests += n
			}
			if a.advances > c.turns || requests > c.requests {
				t.Errorf("%d nodes: %s took %d turns and sent %d requests (%v), want at most %d and %d",
					c.n, a.name, a.advances, requests, a.sent, c.turns, c.requests)
			}
		}
	}
}
