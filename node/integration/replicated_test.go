package integration

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// columnScales are the magnitudes of the columns in TestReplicatedIsTrue.
var columnScales = [...]float64{1e-6, 1e-2, 1, 1e5, 1e18, 1e30}

type row = [len(columnScales)]float32

// A verdictModel changes the samples of one node at a time, and checks that node's verdict against its peers' stores.
type verdictModel struct {
	*testNetwork
	random *rand.Rand
	nodes  []*testNode
	loaded map[*testNode][]row
}

// A node that has changed its samples never reports that they have replicated while an active peer that replicates
// lacks one. Nodes crash, restart and turn replication on and off meanwhile. At the end, all nodes hold the same rows
// and report no divergence, although huge values were deleted and each node received the rows in another order.
func TestReplicatedIsTrue(t *testing.T) {
	testenv.Long(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
				m := &verdictModel{testNetwork: nw, random: rand.New(rand.NewPCG(seed, 21)), loaded: map[*testNode][]row{}}
				m.nodes = nw.startServers(4)
				m.load(m.nodes[0], 600) // enough for the nodes to compare bucket hashes
				for range 12 {
					origin := m.nodes[m.random.IntN(len(m.nodes)-1)] // the last node may have replication off
					m.toggleReplication()
					m.change(origin)
					m.restartOne()
					m.awaitReplicated(origin)
				}
				m.setLastRate(config.Default().Data.Rate)
				nw.waitFor(2*time.Minute, "all nodes hold the same rows and report no divergence", m.identical)
				stopAll(m.nodes)
			})
		})
	}
}

// load adds n random rows to a node. One value in a thousand has the largest scale instead of its column's.
func (m *verdictModel) load(origin *testNode, n int) {
	rows := make([]row, n)
	for i := range rows {
		for column, scale := range columnScales {
			if m.random.IntN(1000) == 0 {
				scale = 1e30
			}
			rows[i][column] = float32(scale * m.random.NormFloat64())
		}
	}
	m.loaded[origin] = append(m.loaded[origin], rows...)
	testutil.Must(origin.LoadData(context.Background(), readRows(rows)))
}

// readRows returns the callback of a load.
func readRows(rows []row) func() ([][]float32, bool, error) {
	return func() (samples [][]float32, more bool, err error) {
		for _, r := range rows {
			samples = append(samples, r[:])
		}
		return samples, false, nil
	}
}

// change loads, replaces or deletes the samples of a node.
func (m *verdictModel) change(origin *testNode) {
	rows := m.loaded[origin]
	switch roll := m.random.IntN(10); {
	case roll < 3:
		m.load(origin, 1)
	case roll < 6:
		m.load(origin, 1+m.random.IntN(400))
	case roll < 9 && len(rows) > 0:
		// Some rows go, and one changes by the smallest possible amount, which no data signature shows.
		rows = rows[m.random.IntN(len(rows)):]
		rows[0][0] = math.Nextafter32(rows[0][0], 1)
		m.loaded[origin] = rows
		testutil.Must(origin.ReplaceData(context.Background(), readRows(rows)))
	default:
		m.loaded[origin] = nil
		testutil.Must(origin.parts.Replicator.Clear(false))
	}
	m.replicated(origin) // the peers' reports are all from before the change
}

// toggleReplication sometimes turns replication on or off on the last node.
func (m *verdictModel) toggleReplication() {
	if m.random.IntN(3) == 0 {
		last := m.nodes[len(m.nodes)-1]
		m.setLastRate(config.Default().Data.Rate - last.cfg.Data.Rate)
	}
}

func (m *verdictModel) setLastRate(rate config.Bytes) {
	last := m.nodes[len(m.nodes)-1]
	last.cfg.Data.Rate = rate
	last.setRate(rate)
}

// restartOne crashes or stops a random node in two cases out of three, and starts it again.
func (m *verdictModel) restartOne() {
	n := m.nodes[m.random.IntN(len(m.nodes))]
	switch m.random.IntN(3) {
	case 0:
		return
	case 1:
		n.kill()
	default:
		n.stop()
	}
	m.advance(time.Duration(m.random.IntN(5000)) * time.Millisecond)
	n.start()
}

// awaitReplicated polls the origin's verdict until it says that its samples have replicated.
func (m *verdictModel) awaitReplicated(origin *testNode) {
	m.waitFor(2*time.Minute, origin.name+" reports that its samples have replicated", func() bool { return m.replicated(origin) })
}

// replicated returns the origin's verdict, and fails the test if it is a false success.
func (m *verdictModel) replicated(origin *testNode) bool {
	s := origin.gossipSnapshot()
	if s.DataSync != gossip.SyncSame {
		return false
	}
	for _, peer := range m.nodes {
		if !slices.Contains(s.Active, peer.ID()) || peer.cfg.Data.Rate == 0 {
			continue
		}
		held := map[row]bool{}
		for _, sample := range testutil.Must(peer.DrawData(context.Background(), store.MaxSamples)) {
			held[row(sample)] = true
		}
		if slices.ContainsFunc(m.loaded[origin], func(r row) bool { return !held[r] }) {
			m.t.Errorf("%s reports that its samples have replicated, but %s lacks one", origin.name, peer.name)
		}
	}
	return true
}

// identical reports whether every node holds all loaded rows, and considers all others the same and not divergent.
func (m *verdictModel) identical() bool {
	total := 0
	for _, rows := range m.loaded {
		total += len(rows)
	}
	differs := func(p node.Peer) bool {
		return p.DataSync != "same" || p.Comparable != (total > 0) || p.Distance >= 0.0001
	}
	for _, n := range m.nodes {
		if n.sampleCount() != total || slices.ContainsFunc(testutil.Must(n.Peers(context.Background())), differs) {
			return false
		}
	}
	return true
}

// In a network with more members than a node has active peers, only the active ones are compared. The data signatures
// of the others date from when the nodes still differed.
func TestOnlyActivePeersAreCompared(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 10*time.Millisecond, func(nw *testNetwork) {
		const size = gossip.MaxActive + 6
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < size; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
			nodes[i].loadSamples(uint64(i), 5, float32(i))
			nw.advance(2 * time.Second)
		}
		nw.waitForSamples(time.Minute, nodes, 5*(size-1))
		for _, n := range nodes {
			nw.waitFor(time.Minute, n.name+" reports no divergence", func() bool {
				s := n.gossipSnapshot()
				wrong := func(p gossip.Peer) bool {
					return p.Divergence >= 0.0001 || p.Comparable != p.Active || (p.DataSync == gossip.SyncSame) != p.Active
				}
				return s.DataSync == gossip.SyncSame && !slices.ContainsFunc(s.Peers, wrong)
			})
		}
		stopAll(nodes)
	})
}

// loadSeries loads n consecutive samples of dimension 1, and returns how many samples of other nodes they displaced.
func (tn *testNode) loadSeries(from, n int) (displaced int) {
	samples := make([][]float32, n)
	for i := range samples {
		samples[i] = []float32{float32(from + i)}
	}
	return testutil.Must(tn.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil })).Displaced
}

// Two full nodes that differ report that samples may have no replica, but have no finding. The report ends with the
// shortfall.
func TestMissingCapacityIsReported(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const spare = 50
		a := nw.startFounder(maxRate)
		b := nw.joinServer(1, a, maxRate)
		nodes := []*testNode{a, b}
		overCapacity := func(want bool) func() bool {
			return func() bool {
				return a.replication().DataOverCapacity == want && b.replication().DataOverCapacity == want
			}
		}
		a.loadSeries(0, store.MaxSamples-spare)
		b.loadSeries(store.MaxSamples, store.MaxSamples-spare)
		nw.waitForSamples(time.Minute, nodes, store.MaxSamples)
		if !overCapacity(false)() {
			t.Error("a node reported missing capacity as soon as both were full")
		}
		nw.waitFor(30*time.Second, "both nodes report missing capacity", overCapacity(true))
		nw.waitFor(time.Minute, "the end of the transfer is reported", func() bool { return len(a.eventDetails(gossip.KindAlike)) > 0 })
		if got := a.eventDetails(gossip.KindAlike)[0]; !strings.Contains(got, "at its capacity") {
			t.Errorf("got the event %q, want it to name the capacity", got)
		}
		if findings := admin.Findings(a.adminSnapshot()); len(findings) > 0 {
			t.Errorf("got the findings %v, want none", findings)
		}
		if displaced := a.loadSeries(-20, 20); displaced != 20 {
			t.Errorf("a load of 20 samples into a full store displaced %d", displaced)
		}

		b.setRate(0)
		nw.waitFor(30*time.Second, "only the node that replicates reports missing capacity", func() bool {
			return a.replication().DataOverCapacity && !b.replication().DataOverCapacity
		})
		testutil.Must(a.parts.Replicator.Clear(false))
		nw.waitFor(30*time.Second, "neither node reports missing capacity", overCapacity(false))
		stopAll(nodes)
	})
}

// After a deletion, a node does not expect the samples that a peer's data signature still counts.
func TestNoProgressAfterADeletion(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		// The origin's data signature lags far behind its hash.
		a := nw.startFounder(func(tn *testNode) { tn.cfg.Signature.Period = 20 * time.Second })
		b := nw.joinServer(1, a)
		nodes := []*testNode{a, b}
		a.loadSeries(0, 3)
		nw.waitFor(time.Minute, "the peer has the origin's data signature", func() bool { return b.peer(a.ID()).Comparable })
		testutil.Must(a.parts.Replicator.Clear(false))
		nw.waitForSamples(time.Minute, nodes, 0)
		nw.advance(2 * time.Second)
		if expected := b.replication().DataExpected; expected > 0 {
			t.Errorf("the peer expects %d samples, want none", expected)
		}
		stopAll(nodes)
	})
}

// If the rate of either node leaves more than ten seconds between batches, the receiver keeps showing its progress, and
// does not report that its peers have no new data.
func TestProgressAtALowRate(t *testing.T) {
	testenv.Medium(t)
	for _, limited := range []string{"receiver", "sender"} {
		t.Run(limited, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				a := nw.startFounder()
				b := nw.joinServer(1, a)
				byRole := map[string]*testNode{"sender": a, "receiver": b}
				byRole[limited].setRate(1 << 10)

				const samples = 5000
				a.loadSeries(0, samples)
				nw.waitFor(2*time.Minute, "the peer shows its progress", func() bool { return b.replication().DataExpected > 0 })
				for range 60 {
					nw.advance(time.Second)
					if expected, ends := b.replication().DataExpected, b.eventDetails(gossip.KindAlike); expected != samples || len(ends) > 0 {
						t.Fatalf("with %d of %d samples, the peer expects %d and reports %q", b.sampleCount(), samples, expected, ends)
					}
				}
				stopAll([]*testNode{a, b})
			})
		})
	}
}

// The rates include requests, which are most of what a node sends while it fetches.
func TestRatesIncludeRequests(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b := nw.joinServer(1, a)
		nodes := []*testNode{a, b}
		const shared, loads = 1000, 20
		a.loadSeries(0, shared)
		nw.waitForSamples(time.Minute, nodes, shared)
		nw.advance(time.Minute)
		for i := range loads {
			a.loadSeries(shared+i, 1)
			nw.advance(time.Second)
		}
		// Each node's traffic in one direction is the other's in the opposite direction.
		inA, outA := a.dataRates()
		inB, outB := b.dataRates()
		if outB < 200 || inA != outB || inB != outA {
			t.Errorf("the origin receives %d B/s and sends %d, and its peer receives %d and sends %d", inA, outA, inB, outB)
		}
		stopAll(nodes)
	})
}
