package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// bands are the round-trip times between regions. Each region has one region at each of these distances.
var bands = [4]time.Duration{300 * time.Microsecond, 15 * time.Millisecond, 80 * time.Millisecond, 200 * time.Millisecond}

// regions places hosts in four regions. The RTT between regions a and b is bands[a^b].
type regions struct {
	mu     sync.Mutex
	of     map[netip.Addr]int
	jitter float64
	random *rand.Rand
}

// latency returns a one-way delay with jitter.
func (m *regions) latency(from, to netip.Addr) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	rtt := float64(bands[m.of[from]^m.of[to]])
	return time.Duration(rtt / 2 * max(0.5, 1+m.jitter*m.random.NormFloat64()))
}

// move places a node in a region, which changes its latencies at once.
func (m *regions) move(tn *testNode, region int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.of[m.host(tn)] = region
}

func (m *regions) host(tn *testNode) netip.Addr {
	return netip.MustParseAddrPort(tn.cfg.Gossip.Listen).Addr()
}

// inRegions runs f with n nodes, of which the i-th is in region regionOf(i). jitter is the standard deviation of each
// delay, as a fraction of that delay. The race detector changes the count to half of n, but at least 8.
func inRegions(t *testing.T, n int, jitter float64, regionOf func(int) int, f func(nw *testNetwork, m *regions, nodes []*testNode)) {
	t.Helper()
	if testenv.Race {
		n = max(8, n/2)
	}
	parallel(t)
	testutil.Bubble(t, func(t *testing.T) {
		m := &regions{of: map[netip.Addr]int{}, jitter: jitter, random: rand.New(rand.NewPCG(1, 1))}
		nw := &testNetwork{t: t, net: memnet.New(m.latency)}
		var nodes []*testNode
		for i := range n {
			place := func(tn *testNode) { m.move(tn, regionOf(i)) }
			if i == 0 {
				nodes = append(nodes, nw.startFounder(place))
				continue
			}
			nodes = append(nodes, nw.joinServer(i, nodes[0], place))
		}
		f(nw, m, nodes)
		stopAll(nodes)
		nw.advance(time.Second) // messages in flight arrive
	})
}

// mismatch describes how a node's latency groups differ from the regions, or returns "".
func (m *regions) mismatch(tn *testNode, nodes []*testNode) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	namesByBand := map[time.Duration][]string{}
	for _, peer := range nodes {
		if peer != tn {
			band := bands[m.of[m.host(tn)]^m.of[m.host(peer)]]
			namesByBand[band] = append(namesByBand[band], peer.name)
		}
	}
	s := tn.gossipSnapshot()
	var got, wanted []string
	for _, g := range s.Groups {
		var names []string
		for _, p := range g.Members {
			names = append(names, p.Name)
		}
		slices.Sort(names)
		got = append(got, strings.Join(names, " "))
	}
	// The snapshot lists the farthest group first.
	for _, band := range slices.Backward(bands[:]) {
		slices.Sort(namesByBand[band])
		if len(namesByBand[band]) > 0 {
			wanted = append(wanted, strings.Join(namesByBand[band], " "))
		}
	}
	if !slices.Equal(got, wanted) {
		return fmt.Sprintf("%s has the groups %q, want %q", tn.name, got, wanted)
	}
	if len(s.Order) != len(nodes)-1 {
		return fmt.Sprintf("%s has %d peers in its query order, want %d", tn.name, len(s.Order), len(nodes)-1)
	}
	return ""
}

// waitForGroups waits until every node's latency groups match the regions, and returns the time that this took.
func (m *regions) waitForGroups(nw *testNetwork, limit time.Duration, nodes []*testNode) time.Duration {
	nw.t.Helper()
	began := time.Now()
	for {
		var problem string
		for _, a := range nodes {
			if problem = m.mismatch(a, nodes); problem != "" {
				break
			}
		}
		if problem == "" {
			return time.Since(began)
		}
		if time.Since(began) > limit {
			nw.t.Fatalf("after %s, %s", limit, problem)
		}
		time.Sleep(2 * time.Second) // virtual
	}
}

// minutes returns the virtual duration of a long test: TEST_MINUTES minutes if that is set, and otherwise count minutes.
func minutes(count int) time.Duration {
	if n, err := strconv.Atoi(os.Getenv("TEST_MINUTES")); err == nil && n > 0 {
		count = n
	}
	return time.Duration(count) * time.Minute
}

// With 24 nodes in four regions and 10% jitter, the latency groups match the regions, stay stable, and follow a node
// that moves.
func TestGroupsAreTheRegions(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	inRegions(t, 24, .10, func(i int) int { return i % 4 }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		took := m.waitForGroups(nw, time.Minute, nodes)
		t.Logf("every node has the true groups %s after the last join", took)

		regroupedBefore := make([]uint64, len(nodes))
		for i, tn := range nodes {
			regroupedBefore[i] = tn.regroupings(0)
		}
		nw.advance(minutes(2))
		for i, tn := range nodes {
			if n := tn.regroupings(regroupedBefore[i]); n > 0 {
				t.Errorf("%s regrouped %d times although no node had moved", tn.name, n)
			}
		}
		m.waitForGroups(nw, 0, nodes)

		moved := nodes[5] // moves from region 1 to region 2, 200 ms away from its former neighbors
		m.move(moved, 2)
		took = m.waitForGroups(nw, 6*time.Minute, nodes)
		t.Logf("a node that moved is regrouped by all after %s", took)
	})
}

// regroupings returns the number of the node's regrouping events, less those already seen.
func (tn *testNode) regroupings(seen uint64) (n uint64) {
	for _, e := range tn.parts.Events.Ring.Since(0, time.Now()) {
		if e.Kind == gossip.KindRegrouped {
			n++
		}
	}
	return n - seen
}

// Nodes in a single region form one latency group, which jitter has not split two minutes later.
func TestOneSiteIsOneGroup(t *testing.T) {
	testenv.Long(t)
	inRegions(t, 8, .10, func(int) int { return 0 }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		m.waitForGroups(nw, time.Minute, nodes)
		nw.advance(minutes(2))
		m.waitForGroups(nw, 0, nodes)
	})
}

// On a network without jitter, every RTT sample equals the network's RTT, even while connections are opened, rotated
// and closed. No node measures itself.
func TestRTTSamplesExcludeHandshakes(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	inRegions(t, 20, 0, func(i int) int { return i % 2 }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		nw.advance(time.Minute)
		// Revoking their certificates forces two nodes to open new connections.
		for _, tn := range nodes[:2] {
			if _, err := tn.Rotate(context.Background(), true); err != nil {
				t.Error(err)
			}
			nw.advance(10 * time.Second)
		}
		nw.advance(time.Minute)
		for i, tn := range nodes {
			// The band is 0 for a peer in the same region, and 1 for a peer in the other.
			bandOf := map[string]int{}
			for j, peer := range nodes {
				bandOf[peer.name] = (i ^ j) & 1
			}
			for _, p := range tn.gossipSnapshot().Peers {
				if p.ID == tn.ID() {
					t.Errorf("%s measures itself", tn.name)
				}
				if p.Path.N < latency.Enough {
					t.Errorf("%s measured %s %d times, want at least %d", tn.name, p.Name, p.Path.N, latency.Enough)
				}
				for _, s := range p.Path.Samples {
					if want := bands[bandOf[p.Name]]; s.RTT != want {
						t.Errorf("%s: a round trip to %s took %s, the network takes %s", tn.name, p.Name, s.RTT, want)
					}
				}
			}
		}
	})
}
