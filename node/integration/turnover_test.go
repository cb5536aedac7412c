package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// leave stops a node gracefully, and returns how many last copies it reports and how long that took.
func (tn *testNode) leave() (lastCopies int, took time.Duration) {
	began := time.Now()
	lastCopies = tn.stopAndReport().LastCopies
	return lastCopies, time.Since(began)
}

func (tn *testNode) stopAndReport() inflight.Losses {
	running := tn.parts
	tn.stop()
	return testutil.Must(running.AwaitLosses(context.Background()))
}

// A turnoverModel replaces the members of a fleet that fills a quarter of its space. The first node admits and evicts the
// others, and stays.
type turnoverModel struct {
	*fleet
	random  *rand.Rand
	counted map[point]int // the copies of each sample at the last check

	replicated bool // all nodes have said so since the last crash or incomplete handover
}

func startTurnover(f *fleet, seed uint64, size int) *turnoverModel {
	f.start(size, f.capacity/4)
	return &turnoverModel{fleet: f, random: rand.New(rand.NewPCG(seed, 150)), counted: f.copies()}
}

// check fails the test if a sample has fallen below floor copies since the last check.
func (m *turnoverModel) check(what string, floor int) {
	m.t.Helper()
	copies := m.copies()
	for sample, before := range m.counted {
		if copies[sample] < min(before, floor) {
			m.t.Fatalf("%s took a sample from %d copies to %d", what, before, copies[sample])
		}
	}
	m.counted = copies
}

// floor returns the number of copies below which only a crash takes a sample. In partial views, a node misses crashes and may
// find no member with space, so the second copy is safe only while the fleet is replicated.
func (m *turnoverModel) floor() int {
	if m.viewSize != 0 && !m.replicated {
		return 1
	}
	return 2
}

// pass lets the shares move for a while.
func (m *turnoverModel) pass(d time.Duration) {
	m.t.Helper()
	for range 4 {
		m.advance(d / 4)
		m.check("moving shares", m.floor())
	}
}

// removeRandom takes a node other than the first out of the fleet.
func (m *turnoverModel) removeRandom() *testNode {
	i := 1 + m.random.IntN(len(m.nodes)-1)
	n := m.nodes[i]
	m.nodes = slices.Delete(m.nodes, i, i+1)
	return n
}

// replaceGracefully stops a node, sometimes evicts it afterward, and adds an empty one.
func (m *turnoverModel) replaceGracefully() {
	m.t.Helper()
	n := m.removeRandom()
	id := n.ID()
	lost := n.stopAndReport()
	if lost.LastCopies > 0 {
		m.t.Fatalf("%s could not hand over %d samples", n.name, lost.LastCopies)
	}
	if lost.Unreplicated > 0 {
		m.t.Logf("%s may have left %d samples on only one member", n.name, lost.Unreplicated)
		m.replicated = false
	}
	m.check("a graceful stop", m.floor())

	if m.random.IntN(2) == 0 {
		testutil.NoError(m.t, m.nodes[0].Evict(context.Background(), id, "retired"))
	}
	m.join()
}

// ensureReplicated waits until all nodes say that they are replicated, unless they have since the last crash.
func (m *turnoverModel) ensureReplicated() {
	m.t.Helper()
	if !m.replicated {
		m.awaitReplicated(m.nodes...)
	}
	m.replicated = true
	m.expectCopies("replicated", 2)
}

// replaceAfterCrash kills a node of a replicated fleet while a newcomer moves the shares.
func (m *turnoverModel) replaceAfterCrash() {
	m.t.Helper()
	m.ensureReplicated()
	victim := m.removeRandom()
	m.nodes = append(m.nodes, victim)
	m.join()
	m.pass(time.Duration(m.random.IntN(4000)) * time.Millisecond)

	m.nodes = slices.DeleteFunc(m.nodes, func(n *testNode) bool { return n == victim })
	id := victim.ID()
	victim.kill()
	m.replicated = false
	m.check("a crash", 1)

	// Until the members have noticed the crash, they take the victim for a witness.
	m.waitFor(time.Minute, "the crash is noticed", func() bool {
		return !slices.ContainsFunc(m.nodes, func(n *testNode) bool { return n.peer(id) != nil && !n.peer(id).State.Fallen() })
	})
	m.advance(2 * time.Second)
	m.check("an unnoticed crash", 1)
}

// At any rate of graceful stops, evictions and joins, and with a crash whenever the nodes say that they are replicated, no
// sample is lost. Only a crash takes one below two copies.
func TestTurnoverModel(t *testing.T) {
	testenv.Long(t)
	const size, capacity, replacements = 7, 200, 8
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				m := startTurnover(&fleet{testNetwork: nw, capacity: capacity}, seed, size)
				every := []time.Duration{0, time.Second, 5 * time.Second, 20 * time.Second}[seed%4]
				if seed%3 != 0 {
					m.ensureReplicated()
				}
				for range replacements {
					m.pass(every)
					if m.random.IntN(6) == 0 {
						m.replaceAfterCrash()
					} else {
						m.replaceGracefully()
					}
				}
				m.awaitReplicated(m.nodes...)
				m.expectCopies("at the end", 2)
				killAll(m.nodes)
			})
		})
	}
}

// Graceful replacements also lose nothing if no node knows all members. Nor does a crash just after them, unless one warns.
func TestTurnoverBeyondTheView(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		m := startTurnover(&fleet{testNetwork: nw, capacity: 100, viewSize: gossip.MaxActive + 8}, 0, *fleetSize)
		if *fleetSize < 2*m.viewSize { // else most copies are outside a node's view
			m.ensureReplicated()
		} else {
			m.pass(10 * time.Second)
		}
		for _, every := range []time.Duration{0, 0, 0, time.Second, 0, 5 * time.Second, 0} {
			m.pass(every)
			m.replaceGracefully()
		}
		if m.replicated {
			m.replaceAfterCrash()
		}
		m.pass(20 * time.Second)

		single := lists.Count(slices.Collect(maps.Values(m.counted)), func(copies int) bool { return copies < 2 })
		t.Logf("%d of %d samples have no replica", single, len(m.counted))
		killAll(m.nodes)
	})
}

// However soon after a crash a node is asked, it says that it is replicated only once its samples have two copies again, and
// they keep them.
func TestReplicatedAfterACrash(t *testing.T) {
	testenv.Long(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				f := startFleet(nw, 7, 200, 60)
				f.awaitReplicated(f.nodes...)
				for range 2 {
					f.killLast()
					nw.advance(time.Duration(seed%4) * 1500 * time.Millisecond)
					f.awaitReplicated(f.nodes...)
					for range 5 {
						f.expectCopies("replicated", 2)
						nw.advance(time.Second)
					}
				}
				killAll(f.nodes)
			})
		})
	}
}

// A member that lowers its capacity drops second copies, which the others restore without being asked.
func TestSecondCopiesReturnAfterATrim(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 200, 75
		f := startFleet(nw, 5, capacity, loads)
		f.awaitSettled()

		n := f.nodes[0]
		n.cfg.Data.Capacity = loads
		n.reload(n.cfg)
		nw.advance(time.Minute)
		if count := n.sampleCount(); count != loads {
			t.Errorf("the node holds %d samples, want only its own %d", count, loads)
		}
		f.expectCopies("after the trim", 2)
		killAll(f.nodes)
	})
}

// Members that leave at the same moment do not rely on each other.
func TestSimultaneousLeaves(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const size, leaving = 8, 4
		f := startFleet(nw, size, 200, 50)
		f.awaitReplicated(f.nodes...)

		for _, n := range f.nodes[:leaving] {
			n.cancel()
		}
		for _, n := range f.nodes[:leaving] {
			if lastCopies, _ := n.leave(); lastCopies > 0 {
				t.Errorf("%s could not hand over %d samples", n.name, lastCopies)
			}
		}
		f.nodes = f.nodes[leaving:]
		f.expectCopies("after the stops", 1)
		killAll(f.nodes)
	})
}

// A node that stops hands over the samples that it has just loaded, unless that is impossible or not its job. It takes no
// longer if there is nothing to hand over, and reports what is left.
func TestHandOver(t *testing.T) {
	testenv.Medium(t)
	const loads, briefly = 300, 1500 * time.Millisecond
	for name, c := range map[string]struct {
		prepare          func(origin, peer *testNode)
		kept, lastCopies int // by the peer, and as reported
	}{
		"a peer with space": {prepare: func(_, _ *testNode) {}, kept: loads},
		"a stop.timeout of 0": {
			prepare: func(origin, _ *testNode) {
				origin.cfg.Stop.Timeout = 0
				origin.reload(origin.cfg)
			},
			kept: loads,
		},
		"a peer with little space": {
			prepare: func(_, peer *testNode) {
				peer.cfg.Data.Capacity = 1
				peer.reload(peer.cfg)
			},
			kept: 1, lastCopies: loads - 1,
		},
		"a peer that has just crashed":   {prepare: func(_, peer *testNode) { peer.kill() }, lastCopies: loads},
		"a peer that has left":           {prepare: func(_, peer *testNode) { peer.stop() }},
		"a peer that does not replicate": {prepare: func(_, peer *testNode) { peer.setRate(0) }},
		"a node that does not replicate": {prepare: func(origin, _ *testNode) { origin.setRate(0) }},
		"an evicted node": {prepare: func(origin, peer *testNode) {
			peer.evictAndWait(origin)
			origin.nw.waitFor(time.Minute, "it knows", func() bool { return origin.gossipSnapshot().Evicted != "" })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				peer := nw.startFounder()
				origin := nw.joinServer(1, peer)
				nw.settle()
				c.prepare(origin, peer)

				origin.loadSeries(0, loads)
				if lastCopies, took := origin.leave(); lastCopies != c.lastCopies || took > briefly {
					t.Errorf("reported %d last copies after %s, want %d within %s", lastCopies, took, c.lastCopies, briefly)
				}
				if peer.Node != nil && peer.sampleCount() != c.kept {
					t.Errorf("the peer holds %d samples, want %d", peer.sampleCount(), c.kept)
				}
			})
		})
	}
}

// A member without space for a handover does not drop its replicas on the word of an origin that has just crashed.
func TestHandOverJustAfterACrash(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity = 100
		f := &fleet{testNetwork: nw, capacity: capacity}
		slowToNotice := func(tn *testNode) {
			tn.cfg.Gossip.Interval = time.Minute
			tn.cfg.Signature.Period = time.Minute
		}
		var frozen *atomic.Bool
		leaving := nw.startFounder(f.configure, slowToNotice)
		receiver := nw.joinServer(1, leaving, f.configure, slowToNotice)
		crashing := nw.joinServer(2, leaving, f.configure, slowToNotice, func(tn *testNode) { frozen = freezable(tn) })
		f.nodes = []*testNode{leaving, receiver, crashing}
		nw.advance(time.Minute)

		crashing.loadSeries(0, capacity)
		leaving.loadSeries(capacity, capacity)
		replicas := func() int {
			samples := testutil.Must(receiver.DrawData(context.Background(), capacity))
			return lists.Count(samples, func(sample []float32) bool { return sample[0] < capacity })
		}
		nw.advance(10 * time.Minute)
		before := replicas()

		frozen.Store(true)
		if lastCopies, _ := leaving.leave(); lastCopies < before {
			t.Errorf("reported %d last copies, want at least %d", lastCopies, before)
		}
		if after := replicas(); after != before || before == 0 {
			t.Errorf("the receiver has kept %d of the crashed origin's %d replicas", after, before)
		}
		killAll(f.nodes)
	})
}

// A node that stops before it has heard from the others does not conclude that it is alone.
func TestHandOverJustAfterAStart(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const loads = 10
		peer := nw.startFounder()
		origin := nw.joinServer(1, peer)
		nw.advance(time.Minute)
		origin.setRate(0)
		origin.loadSeries(0, loads)
		origin.stop()

		origin.cfg.Data.Rate = peer.cfg.Data.Rate
		origin.start()
		if lastCopies, _ := origin.leave(); lastCopies+peer.sampleCount() != loads {
			t.Errorf("reported %d last copies, but the peer holds %d of %d samples", lastCopies, peer.sampleCount(), loads)
		}
	})
}

// A handover works through relays, even if the node that stops is the only relay of the member that takes its samples.
func TestHandOverThroughRelays(t *testing.T) {
	testenv.Medium(t)
	const loads = 12_000 // enough for the edge to give up its relay meanwhile
	for name, c := range map[string]struct {
		edges int
		roles func(n *natNetwork) (origin, peer *testNode)
	}{
		"from an edge to its relay": {1, func(n *natNetwork) (_, _ *testNode) { return n.edges[0], n.public[0] }},
		"from a relay to its edge":  {1, func(n *natNetwork) (_, _ *testNode) { return n.public[0], n.edges[0] }},
		"between edges": {2, func(n *natNetwork) (_, _ *testNode) {
			n.public[0].setRate(0)
			return n.edges[0], n.edges[1]
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runNATNetwork(t, natNetwork{}, 1, c.edges, func(n *natNetwork) {
				origin, peer := c.roles(n)
				origin.loadSeries(0, loads)
				if lastCopies, _ := origin.leave(); lastCopies != 0 || peer.sampleCount() != loads {
					t.Errorf("reported %d last copies, and the peer holds %d samples; want 0 and %d", lastCopies, peer.sampleCount(), loads)
				}
			})
		})
	}
}

// A handover stays within data.rate and ends with stop.timeout. The samples stay on disk.
func TestHandOverEndsWithTheTimeout(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const loads, timeout = 5000, 3 * time.Second
		peer := nw.startFounder()
		origin := nw.joinServer(1, peer, func(tn *testNode) {
			tn.cfg.Stop.Timeout = timeout
			tn.cfg.Data.Rate = 16 << 10
		})
		nw.settle()

		origin.loadSeries(0, loads)
		lastCopies, took := origin.leave()
		handedOver := peer.sampleCount()
		if took < timeout || took > timeout+time.Second || handedOver == 0 || lastCopies < loads-handedOver || lastCopies >= loads {
			t.Errorf("after %s, the peer holds %d of %d samples, and %d last copies were reported", took, handedOver, loads, lastCopies)
		}

		origin.start()
		if count := origin.sampleCount(); count != loads {
			t.Errorf("the node has kept %d samples, want %d", count, loads)
		}
		origin.kill()
	})
}

// A running node asks for witnesses before a load displaces replicas, although it was not full. Without any, the load fails.
func TestLoadNeedsWitnesses(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const capacity, loads = 100, 60
		f := startFleet(nw, 3, capacity, 0)
		origin, holder, n := f.nodes[0], f.nodes[1], f.nodes[2]
		origin.loadSeries(0, loads)
		nw.waitForSamples(time.Minute, f.nodes, loads)
		dryRun := func(rows int) error {
			_, err := n.parts.Replicator.Load(context.Background(), store.LoadOptions{DryRun: true}, seriesBatch(loads, rows))
			return err
		}

		if err := dryRun(capacity); err != nil {
			t.Errorf("with a running origin: %v", err)
		}
		origin.stop()
		nw.settle()
		if err := dryRun(capacity - loads + 5); err != nil {
			t.Errorf("with another holder: %v", err)
		}
		holder.kill() // what it has just confirmed must not count, although the crash is not noticed yet
		if err := dryRun(capacity - loads + 1); !errors.Is(err, store.ErrFull) {
			t.Errorf("with the last copies: got %v, want ErrFull", err)
		}
	})
}

func seriesBatch(from, n int) func() (replication.LoadBatch, error) {
	var batch replication.LoadBatch
	for i := range n {
		batch.Samples = append(batch.Samples, []float32{float32(from + i)})
	}
	return func() (replication.LoadBatch, error) { return batch, nil }
}
