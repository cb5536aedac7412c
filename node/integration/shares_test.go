package integration

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

var (
	shareCapacity = flag.Int("share-capacity", 4000, "data.capacity of the four nodes in the tests of shares")
	fleetSize     = flag.Int("fleet-size", 28, "number of nodes in the tests of shares beyond the active peers or the view")
)

// A point is a sample of a fleet.
type point = [2]float32

// A fleet is a network whose nodes have one capacity, and together hold more samples than that.
type fleet struct {
	*testNetwork
	capacity int
	joined   int
	nodes    []*testNode // those that are running
	loaded   int
	viewSize int // 0 for the default
}

func (f *fleet) configure(tn *testNode) {
	tn.cfg.Data.Capacity = f.capacity
	tn.cfg.View.Size = cmp.Or(f.viewSize, tn.cfg.View.Size)
}

// startFleet starts size nodes. Node i loads the given number of samples, whose first value has the mean i.
func startFleet(nw *testNetwork, size, capacity, loads int) *fleet {
	f := &fleet{testNetwork: nw, capacity: capacity}
	f.start(size, loads)
	return f
}

func (f *fleet) start(size, loads int) {
	f.joined = 1
	f.nodes = []*testNode{f.startFounder(f.configure)}
	for len(f.nodes) < size {
		f.join()
	}
	f.waitFor(time.Minute, "the views are filled", func() bool {
		return !slices.ContainsFunc(f.nodes, func(n *testNode) bool { return n.alivePeers() < min(size-1, n.cfg.View.Size-2) })
	})

	for i, n := range f.nodes {
		random := rand.New(rand.NewPCG(uint64(i), 134))
		samples := make([][]float32, loads)
		for k := range samples {
			samples[k] = []float32{float32(i) + random.Float32() - 0.5, random.Float32()}
		}
		f.loaded += testutil.Must(n.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil })).Added
	}
}

func (f *fleet) join() {
	f.nodes = append(f.nodes, f.joinServer(f.joined, f.nodes[0], f.configure))
	f.joined++
}

// killLast kills the node that has joined last.
func (f *fleet) killLast() {
	last := len(f.nodes) - 1
	f.nodes[last].kill()
	f.nodes = f.nodes[:last]
}

// A holding is a sample on one node.
type holding struct {
	node   *testNode
	sample point
}

func (f *fleet) holdings() map[holding]bool {
	holdings := map[holding]bool{}
	for _, n := range f.nodes {
		for _, sample := range testutil.Must(n.DrawData(context.Background(), store.MaxCapacity)) {
			holdings[holding{n, point(sample)}] = true
		}
	}
	return holdings
}

// gainedSince returns how many copies the nodes hold that they did not hold before.
func (f *fleet) gainedSince(before map[holding]bool) (gained int) {
	for h := range f.holdings() {
		if !before[h] {
			gained++
		}
	}
	return gained
}

// requesting reports whether any node has recently sent or answered a request for data.
func (f *fleet) requesting() bool {
	return slices.ContainsFunc(f.nodes, func(n *testNode) bool {
		in, out := n.dataRates()
		return in+out > 0
	})
}

// awaitSettled waits until no node has requested data for longer than any of them rests from a peer.
func (f *fleet) awaitSettled() {
	f.t.Helper()
	const quiet = 45 * time.Second
	start, lastRequest := time.Now(), time.Now()
	for time.Since(lastRequest) < quiet {
		if f.advance(time.Second); f.requesting() {
			lastRequest = time.Now()
		}
		if time.Since(start) > 8*time.Minute {
			f.t.Fatal("the nodes never stop requesting data")
		}
	}
	f.t.Logf("%d nodes stopped requesting data after %s", len(f.nodes), lastRequest.Sub(start))
}

// copies returns how many running nodes hold each sample.
func (f *fleet) copies() map[point]int {
	copies := map[point]int{}
	for h := range f.holdings() {
		copies[h.sample]++
	}
	return copies
}

// awaitReplicated waits until each of the nodes says that its samples and deletions have reached other members.
func (f *fleet) awaitReplicated(nodes ...*testNode) time.Duration {
	f.t.Helper()
	for _, n := range nodes {
		n.parts.Replicator.Recheck() // as g2g wait does
	}
	waiting := slices.Clone(nodes)
	return f.waitFor(3*time.Minute, "the nodes report that they are replicated", func() bool {
		waiting = slices.DeleteFunc(waiting, func(n *testNode) bool { return n.replication().DataReplicated })
		return len(waiting) == 0
	})
}

// expectCopies fails the test unless the running nodes hold at least want copies of every sample that was loaded.
func (f *fleet) expectCopies(when string, want int) {
	f.t.Helper()
	copies := f.copies()
	tooFew := 0
	for _, n := range copies {
		if n < want {
			tooFew++
		}
	}
	if len(copies) != f.loaded || tooFew > 0 {
		f.t.Errorf("%s: the nodes hold %d of %d samples, and %d with fewer than %d copies", when, len(copies), f.loaded, tooFew, want)
	}
}

// Four nodes that load half again as many skewed samples as fit on one have converging data signatures and a replica of
// every sample, so that any one may die. They then stay silent, and never claim that they hold the same samples.
func TestSharesOfFourNodes(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := startFleet(nw, 4, *shareCapacity, *shareCapacity*3/8)
		t.Logf("every sample had a replica after %s", f.awaitReplicated(f.nodes...))
		f.expectCopies("replicated", 2)
		f.awaitSettled()
		f.expectCopies("settled", 2)

		// The sampling error grows as the capacity shrinks.
		limit := 0.02 * math.Sqrt(store.MaxSamples/float64(f.capacity))
		highest := 0.0
		for _, n := range f.nodes {
			s := n.gossipSnapshot()
			if r := n.replication(); s.DataSync != gossip.SyncDifferent || r.DataOverCapacity || !r.DataReplicated {
				t.Errorf("%s has the verdict %q, over_capacity %t and replicated %t; want different, false and true",
					n.name, s.DataSync, r.DataOverCapacity, r.DataReplicated)
			}
			for _, p := range s.Peers {
				if highest = max(highest, p.Divergence); !p.Comparable || p.Divergence >= limit {
					t.Errorf("%s has the divergence %.4f from %s, want less than %.4f", n.name, p.Divergence, p.Name, limit)
				}
			}
		}
		t.Logf("highest divergence: %.4f", highest)

		for range 5 * 60 {
			if nw.advance(time.Second); f.requesting() {
				t.Fatal("settled nodes request data")
			}
		}
		killAll(f.nodes)
	})
}

// Samples outlive their origin through further changes of the members.
func TestSharesAfterADeath(t *testing.T) {
	testenv.Long(t)
	const grace = 11 * time.Minute // after which a dead member has lost its share
	for name, next := range map[string]func(*fleet){
		"a second death": func(f *fleet) {
			f.advance(grace)
			f.awaitSettled()
			f.expectCopies("after the dead member has lost its share", 2)
			f.killLast()
			f.expectCopies("after the second death", 1)
		},
		"an origin that has lost its samples": func(f *fleet) {
			f.advance(grace)
			f.awaitSettled()
			origin := f.nodes[1]
			origin.kill()
			testutil.NoError(f.t, os.Remove(filepath.Join(origin.dir, store.SamplesFile)))
			origin.start()
			f.awaitSettled()

			// The nodes now have space for little more than one copy of each sample.
			for _, n := range f.nodes {
				n.cfg.Data.Capacity = f.capacity * 4 / 10
				n.reload(n.cfg)
			}
			f.awaitSettled()
			f.expectCopies("after the capacity was lowered", 1)
		},
		"two joins": func(f *fleet) {
			f.join()
			f.join()
			f.awaitSettled()
			f.expectCopies("after the joins", 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				f := startFleet(nw, 4, *shareCapacity, *shareCapacity*3/10)
				f.awaitSettled()
				f.killLast()
				f.expectCopies("after the death", 1)
				next(f)
				killAll(f.nodes)
			})
		})
	}
}

// Full nodes leave two copies of every sample while a slow newcomer is still filling its store.
func TestSharesWithASlowNewcomer(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 4000, 1500
		f := startFleet(nw, 4, capacity, loads)
		f.awaitReplicated(f.nodes...)

		f.join()
		newcomer := f.nodes[4]
		newcomer.setRate(2 << 10)
		for range 20 {
			nw.advance(2 * time.Second)
			f.expectCopies("while the newcomer fetches", 2)
		}
		if count := newcomer.sampleCount(); count == 0 || count >= capacity {
			t.Fatalf("the newcomer holds %d samples, want it to be still filling its store", count)
		}
		killAll(f.nodes)
	})
}

// killAll ends a test without the handovers of graceful stops.
func killAll(nodes []*testNode) {
	for _, n := range nodes {
		n.kill()
	}
}

// With more members than a node has active peers, every sample has a replica if the data fills a quarter of the total
// space. A restart or a brief outage moves only the samples that are left with one copy, and a deletion has reached every
// replica once its origin says so.
func TestSharesBeyondTheActivePeers(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 400, 100
		f := startFleet(nw, *fleetSize, capacity, loads)
		f.awaitSettled()
		f.expectCopies("settled", 2)

		before := f.holdings()
		f.nodes[1].stop()
		f.nodes[1].start()
		killed := f.nodes[2].ID()
		f.nodes[2].kill()
		f.nodes[3].offline.Store(true)
		nw.untilListedAs(view.Dead, killed, f.nodes[0])
		nw.advance(20 * time.Second)
		f.nodes[2].start()
		f.nodes[3].offline.Store(false)
		f.awaitSettled()
		if moved := f.gainedSince(before); moved > f.loaded/50 {
			t.Errorf("%d of %d samples have moved", moved, f.loaded)
		}

		f.loaded -= testutil.Must(f.nodes[4].parts.Replicator.Clear(false))
		f.awaitReplicated(f.nodes[4])
		f.expectCopies("after a deletion", 2)
		killAll(f.nodes)
	})
}

// A change of data.capacity takes effect at once. Nodes with unequal capacities report that the smaller one is full,
// and a lower capacity never deletes a node's own samples.
func TestChangingTheCapacity(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const loads = 300
		f := startFleet(nw, 2, 2*loads, loads)
		a, b := f.nodes[0], f.nodes[1]
		for _, step := range []struct{ capacity, count int }{{2 * loads, 2 * loads}, {loads + 50, loads + 50}, {10, loads}, {0, 2 * loads}} {
			cfg := b.cfg
			cfg.Data.Capacity = step.capacity
			b.reload(cfg)
			over := step.count < 2*loads
			nw.waitFor(time.Minute, fmt.Sprintf("capacity %d leaves %d samples, and over_capacity %t", step.capacity, step.count, over), func() bool {
				return b.sampleCount() == step.count && a.replication().DataOverCapacity == over && b.replication().DataOverCapacity == over
			})
			if stat := testutil.Must(b.DataStat(context.Background())); stat.Count-stat.Received != loads {
				t.Errorf("capacity %d leaves %d of the node's own samples, want %d", step.capacity, stat.Count-stat.Received, loads)
			}
		}
		stopAll(f.nodes)
	})
}
