package node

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

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/latency"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/transport/memnet"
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

func (m *regions) move(a *testNode, region int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.of[m.host(a)] = region
}

func (m *regions) host(tn *testNode) netip.Addr {
	return netip.MustParseAddrPort(tn.cfg.Gossip.Listen).Addr()
}

// inRegions runs n nodes, of which the i-th is in region of(i).
func inRegions(t *testing.T, n int, jitter float64, of func(int) int, f func(nw *testNetwork, m *regions, nodes []*testNode)) {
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
			place := func(tn *testNode) { m.move(tn, of(i)) }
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
func (m *regions) mismatch(a *testNode, nodes []*testNode) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	want := map[time.Duration][]string{}
	for _, b := range nodes {
		if b != a {
			band := bands[m.of[m.host(a)]^m.of[m.host(b)]]
			want[band] = append(want[band], b.name)
		}
	}
	s := a.gossipSnapshot()
	var got, wanted []string
	for _, g := range s.Groups {
		var names []string
		for _, p := range g.Members {
			names = append(names, p.Name)
		}
		slices.Sort(names)
		got = append(got, strings.Join(names, " "))
	}
	for _, band := range slices.Backward(bands[:]) {
		slices.Sort(want[band])
		if len(want[band]) > 0 {
			wanted = append(wanted, strings.Join(want[band], " "))
		}
	}
	if !slices.Equal(got, wanted) {
		return fmt.Sprintf("%s has the groups %q, want %q", a.name, got, wanted)
	}
	if len(s.Order) != len(nodes)-1 {
		return fmt.Sprintf("%s has %d peers in its query order, want %d", a.name, len(s.Order), len(nodes)-1)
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

// minutes returns the virtual duration of a long test: TEST_MINUTES if that is set, and otherwise few, which keeps the
// suite quick.
func minutes(few int) time.Duration {
	if n, err := strconv.Atoi(os.Getenv("TEST_MINUTES")); err == nil && n > 0 {
		few = n
	}
	return time.Duration(few) * time.Minute
}

// With 24 nodes in four regions and 10% jitter, the latency groups match the regions, stay stable, and follow a node
// that moves.
func TestGroupsAreTheRegions(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	inRegions(t, 24, .10, func(i int) int { return i % 4 }, func(nw *testNetwork, m *regions, nodes []*testNode) {
		t.Logf("every node has the true groups %s after the last join", m.waitForGroups(nw, time.Minute, nodes))
		seen := make([]uint64, len(nodes))
		for i, a := range nodes {
			seen[i] = a.regroupings(0)
		}
		nw.advance(minutes(2))
		for i, a := range nodes {
			if n := a.regroupings(seen[i]); n > 0 {
				t.Errorf("%s regrouped %d times although no node had moved", a.name, n)
			}
		}
		m.waitForGroups(nw, 0, nodes)

		far := nodes[5] // from region 1 to region 2: 200 ms further from those it was among
		m.move(far, 2)
		t.Logf("a node that moved is regrouped by all after %s", m.waitForGroups(nw, 6*time.Minute, nodes))
	})
}

// regroupings returns the number of the node's regrouping events, less those already seen.
func (tn *testNode) regroupings(seen uint64) (n uint64) {
	for _, e := range tn.events.Ring.Since(0, time.Now()) {
		if e.Kind == gossip.KindRegrouped {
			n++
		}
	}
	return n - seen
}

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
		for _, a := range nodes[:2] {
			if _, err := a.Rotate(context.Background(), true); err != nil {
				t.Error(err)
			}
			nw.advance(10 * time.Second)
		}
		nw.advance(time.Minute)
		for i, a := range nodes {
			of := map[string]int{}
			for j, b := range nodes {
				of[b.name] = (i ^ j) & 1
			}
			for _, p := range a.gossipSnapshot().Peers {
				if p.ID == a.ID() {
					t.Errorf("%s measures itself", a.name)
				}
				if p.Path.N < latency.Enough {
					t.Errorf("%s measured %s %d times, want at least %d", a.name, p.Name, p.Path.N, latency.Enough)
				}
				for _, s := range p.Path.Samples {
					if want := bands[of[p.Name]]; s.RTT != want {
						t.Errorf("%s: a round trip to %s took %s, the network takes %s", a.name, p.Name, s.RTT, want)
					}
				}
			}
		}
	})
}
