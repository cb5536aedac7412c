package integration

import (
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

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/data/summary"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
)

var shareCapacity = flag.Int("share-capacity", 8000, "data.capacity of the four nodes in the tests of shares")

// A point is a sample of a fleet.
type point = [2]float32

// A fleet is a network whose nodes have one capacity, and together hold more samples than that.
type fleet struct {
	*testNetwork
	capacity int
	joined   int
	nodes    []*testNode // those that are running
	loaded   int
}

func (f *fleet) configure(tn *testNode) { tn.cfg.Data.Capacity = f.capacity }

// startFleet starts size nodes. Node i loads the given number of samples, whose first value has the mean i.
func startFleet(nw *testNetwork, size, capacity, loads int) *fleet {
	f := &fleet{testNetwork: nw, capacity: capacity, joined: 1}
	f.nodes = []*testNode{nw.startFounder(f.configure)}
	for len(f.nodes) < size {
		f.join()
	}
	nw.waitForAlivePeers(time.Minute, f.nodes, size-1)

	for i, n := range f.nodes {
		random := rand.New(rand.NewPCG(uint64(i), 134))
		samples := make([][]float32, loads)
		for k := range samples {
			samples[k] = []float32{float32(i) + random.Float32() - 0.5, random.Float32()}
		}
		f.loaded += testutil.Must(n.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil })).Added
	}
	return f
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

// hashes returns the hash of each node's samples.
func (f *fleet) hashes() (hashes []uint64) {
	for _, n := range f.nodes {
		hashes = append(hashes, testutil.Must(n.parts.Replicator.State()).Hash)
	}
	return hashes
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

// expectCopies fails the test unless the running nodes hold at least want copies of every sample that was loaded.
func (f *fleet) expectCopies(when string, want int) {
	f.t.Helper()
	copies := map[point]int{}
	for _, n := range f.nodes {
		for _, sample := range testutil.Must(n.DrawData(context.Background(), store.MaxCapacity)) {
			copies[point(sample)]++
		}
	}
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
		f.awaitSettled()
		f.expectCopies("settled", 2)

		// The sampling error grows as the capacity shrinks.
		limit := 0.02 * math.Sqrt(store.MaxSamples/float64(f.capacity))
		highest := 0.0
		for _, n := range f.nodes {
			s := n.gossipSnapshot()
			if s.DataSync != summary.Different || !n.replication().DataOverCapacity {
				t.Errorf("%s has the verdict %q and over_capacity %t, want different and true", n.name, s.DataSync, n.replication().DataOverCapacity)
			}
			for _, p := range s.Peers {
				if highest = max(highest, p.Distance); !p.Comparable || p.Distance >= limit {
					t.Errorf("%s has the divergence %.4f from %s, want less than %.4f", n.name, p.Distance, p.Name, limit)
				}
			}
		}
		t.Logf("highest divergence: %.4f", highest)

		for range 5 * 60 {
			if nw.advance(time.Second); f.requesting() {
				t.Fatal("settled nodes request data")
			}
		}
		stopAll(f.nodes)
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
				stopAll(f.nodes)
			})
		})
	}
}

// Full nodes drop nothing while a slow newcomer is still filling its store, because it may lack what they would drop.
func TestSharesWaitForASlowNewcomer(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 16_000, 6000
		f := startFleet(nw, 4, capacity, loads)
		f.awaitSettled()
		before := f.hashes()

		f.join()
		newcomer := f.nodes[len(before)]
		newcomer.setRate(8 << 10)
		nw.advance(time.Minute)
		if count := newcomer.sampleCount(); count == 0 || count >= capacity {
			t.Fatalf("the newcomer holds %d samples, want it to be still filling its store", count)
		}
		if after := f.hashes()[:len(before)]; !slices.Equal(after, before) {
			t.Errorf("the hashes of the samples changed:\n%x\n%x", before, after)
		}
		stopAll(f.nodes)
	})
}

// With more members than a node has active peers, every sample has a replica if the data fills a quarter of the total
// space. Neither a restart nor a brief outage moves a sample, and a deletion reaches every replica.
func TestSharesBeyondTheActivePeers(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 400, 100
		f := startFleet(nw, 2*gossip.MaxActive, capacity, loads)
		f.awaitSettled()
		f.expectCopies("settled", 2)

		before := f.hashes()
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
		if after := f.hashes(); !slices.Equal(after, before) {
			t.Errorf("the hashes of the samples changed:\n%x\n%x", before, after)
		}

		f.loaded -= testutil.Must(f.nodes[4].ClearData(context.Background(), false))
		f.awaitSettled()
		f.expectCopies("after a deletion", 2)
		stopAll(f.nodes)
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
