package engine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// This simulation measures how far queries spread among 1,000 engines in six regions, in virtual time. TEST_REACH sets
// the number of random graphs, and each is queried from originsPerGraph nodes. By default there is one graph, queried
// from fewOrigins nodes and only with the short timeouts.
const (
	reachNodes      = 1000
	originsPerGraph = 10
	fewOrigins      = 3
	reachBudget     = 200              // the first messages, whose regions and racks are counted
	betweenReaches  = 10 * time.Second // long enough for all nodes to forget the previous query
)

var regionShares = []float64{.30, .25, .20, .10, .10, .05}

// A policy orders the view of a node. The engine rotates the order only if the policy is ranked.
type policy struct {
	name   string
	ranked bool
	list   func(r *rand.Rand, near []int, groups [][]int) []latency.Position[int]
}

var policies = []policy{
	{"near first", false, func(_ *rand.Rand, near []int, _ [][]int) []latency.Position[int] {
		return latency.AppendUnmeasured(nil, near)
	}},
	{"far first", false, func(_ *rand.Rand, near []int, _ [][]int) []latency.Position[int] {
		far := slices.Clone(near)
		slices.Reverse(far)
		return latency.AppendUnmeasured(nil, far)
	}},
	{"random", false, func(r *rand.Rand, near []int, _ [][]int) []latency.Position[int] {
		list := slices.Clone(near)
		r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		return latency.AppendUnmeasured(nil, list)
	}},
	{"this order", false, shuffled},
	{ours, true, shuffled},
}

// ours names the policy that real nodes use.
const ours = "this order, rotated start"

// shuffled builds the virtual query order from the latency groups, after shuffling them.
func shuffled(r *rand.Rand, _ []int, groups [][]int) []latency.Position[int] {
	latency.ShuffleGroups(groups, r)
	return latency.QueryOrder(groups)
}

// A graph holds each node's view, and the round-trip time between any two nodes.
type graph struct {
	region []int
	rack   []int
	rtt    func(a, b int) float64 // ms, without jitter
	near   [][]int                // the view, nearest first
	groups [][][]int              // the view, in latency groups
}

// newGraph places the nodes in random regions and racks, and gives each a random view of the given size.
func newGraph(r *rand.Rand, viewSize int) *graph {
	g := &graph{}
	// Each region is a point in the unit square, and has ten racks.
	var x, y []float64
	for range regionShares {
		x = append(x, r.Float64())
		y = append(y, r.Float64())
	}
	for len(g.region) < reachNodes {
		at, region := r.Float64(), 0
		for at > regionShares[region] && region < len(regionShares)-1 {
			at -= regionShares[region]
			region++
		}
		g.region = append(g.region, region)
		g.rack = append(g.rack, region*10+r.IntN(10))
	}
	g.rtt = func(a, b int) float64 {
		switch {
		case g.rack[a] == g.rack[b]:
			return .15
		case g.region[a] == g.region[b]:
			return .6
		}
		d := math.Hypot(x[g.region[a]]-x[g.region[b]], y[g.region[a]]-y[g.region[b]])
		return 2 + 15 + 145*min(1, d)
	}
	for a := range reachNodes {
		var peers []latency.Peer
		for _, b := range r.Perm(reachNodes) {
			if b != a && len(peers) < viewSize {
				// The node's estimate of the RTT is off by about 5%.
				d := time.Duration(g.rtt(a, b) * math.Exp(.05*r.NormFloat64()) * float64(time.Millisecond))
				peers = append(peers, latency.Peer{ID: idOf(b), Estimate: latency.Estimate{N: 20, RTT: d, Median: d, P99: d}})
			}
		}
		g.addView(peers)
	}
	return g
}

// addView appends the view of the next node, both sorted by distance and in latency groups.
func (g *graph) addView(peers []latency.Peer) {
	found, _ := latency.NewGrouping(nil).Update(peers)
	var groups [][]int
	for _, f := range found {
		var members []int
		for _, p := range f.Members {
			members = append(members, numberOf(p.ID))
		}
		groups = append(groups, members)
	}
	slices.SortFunc(peers, func(a, b latency.Peer) int { return cmp.Compare(a.RTT, b.RTT) })
	var near []int
	for _, p := range peers {
		near = append(near, numberOf(p.ID))
	}
	g.near = append(g.near, near)
	g.groups = append(g.groups, groups)
}

// A reachResult holds the measurements of one query.
type reachResult struct {
	t50, t90 float64 // ms until 50% and 90% of the nodes had received it; infinite for never
	answered float64 // share of the nodes whose answer is back in time
	regions  float64 // regions and racks that the first reachBudget messages got to
	racks    float64
	messages float64 // of all nodes together
	leftOut  float64 // answers dropped because of size limits
}

// ask runs one query from each of a number of random nodes, on engines that follow a policy. Each engine rebuilds its
// order for every query, as real nodes do periodically.
func (g *graph) ask(t *testing.T, seed uint64, origins int, q fanout.Query, p policy) (all []reachResult) {
	t.Helper()
	testutil.Bubble(t, func(t *testing.T) {
		w := &world{nodes: map[pki.ID]*node{}}
		r := rand.New(rand.NewPCG(seed, 1))
		for i := range reachNodes {
			own := rand.New(rand.NewPCG(seed, uint64(i+2)))
			a := &node{world: w, id: idOf(i), draw: func() []Peer { return g.peers(i, own, p) }}
			a.engine = New(Config{ID: a.id, Carrier: a, Random: own, IDs: ids{r}})
			w.nodes[a.id] = a
		}
		for question := range uint64(origins) {
			w.oneWay = func(a, b pki.ID) time.Duration {
				// The jitter depends only on the seed, the query and the two nodes, not on the order of the calls.
				jitter := rand.New(rand.NewPCG(seed^question<<32, uint64(numberOf(a)<<16|numberOf(b)))).ExpFloat64()
				return milliseconds(g.rtt(numberOf(a), numberOf(b)) / 2 * (1 + .1*jitter))
			}
			all = append(all, g.measure(t, w, r.IntN(reachNodes), q))
			time.Sleep(betweenReaches)
		}
	})
	return all
}

// peers returns the query order of a node under a policy.
func (g *graph) peers(of int, r *rand.Rand, p policy) []Peer {
	var peers []Peer
	for _, place := range p.list(r, g.near[of], g.groups[of]) {
		d := milliseconds(g.rtt(of, place.Peer))
		peer := Peer{ID: idOf(place.Peer), Rank: latency.Unmeasured, RTT: d, P99: d + d/2}
		if p.ranked {
			peer.Rank = place.Group
		}
		peers = append(peers, peer)
	}
	return peers
}

// measure runs one query from origin.
func (g *graph) measure(t *testing.T, w *world, origin int, q fanout.Query) reachResult {
	t.Helper()
	began := time.Now()
	var arrivals []float64
	messages := 0
	regions, racks := map[int]bool{}, map[int]bool{}
	w.received = func(*node) { arrivals = append(arrivals, float64(time.Since(began))/1e6) }
	w.sent = func(_, to pki.ID, _ Request) {
		messages++
		if messages <= reachBudget {
			regions[g.region[numberOf(to)]], racks[g.rack[numberOf(to)]] = true, true
		}
	}
	r, err := w.nodes[idOf(origin)].engine.Query(context.Background(), q)
	if took := time.Since(began); err != nil || took > q.Budget {
		t.Errorf("Query returned %v after %s, want success within %s", err, took, q.Budget)
	}
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	result := reachResult{
		t50: math.Inf(1), t90: math.Inf(1), answered: float64(len(r.Answers)-1) / (reachNodes - 1),
		regions: float64(len(regions)), racks: float64(len(racks)), messages: float64(messages), leftOut: float64(r.LeftOut),
	}
	slices.Sort(arrivals)
	if len(arrivals) >= reachNodes/2 {
		result.t50 = arrivals[reachNodes/2-1]
	}
	if len(arrivals) >= reachNodes*9/10 {
		result.t90 = arrivals[reachNodes*9/10-1]
	}
	return result
}

func milliseconds(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

func idOf(n int) pki.ID      { return pki.ID{1, byte(n >> 8), byte(n)} }
func numberOf(id pki.ID) int { return int(id[1])<<8 | int(id[2]) }

// An interval is a mean with the half-width of its 95% confidence interval, over the n finite values.
type interval struct {
	mean, half float64
	n          int
}

// intervalOf returns the mean and confidence interval of the values, leaving out infinite ones.
func intervalOf(values []float64) interval {
	values = slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return math.IsInf(v, 1) })
	i := interval{n: len(values)}
	for _, v := range values {
		i.mean += v / float64(len(values))
	}
	for _, v := range values {
		i.half += (v - i.mean) * (v - i.mean)
	}
	if len(values) > 1 {
		i.half = 1.96 * math.Sqrt(i.half/float64(len(values)-1)/float64(len(values)))
	}
	return i
}

func (i interval) String() string {
	if i.n == 0 {
		return "never"
	}
	return fmt.Sprintf("%.1f+-%.1f", i.mean, i.half)
}

// TestReach logs how far queries spread under each policy. With a short timeout, no other order may get significantly
// more answers than the one that real nodes use.
//
//	TEST_REACH=30 go test ./node/internal/engine -run TestReach -v
func TestReach(t *testing.T) {
	testenv.Long(t)
	graphs, origins := 1, fewOrigins
	graphsSetting := os.Getenv("TEST_REACH")
	if graphsSetting != "" {
		origins = originsPerGraph
		if _, err := fmt.Sscan(graphsSetting, &graphs); err != nil || graphs < 1 {
			t.Fatalf("TEST_REACH=%q is not a number of graphs", graphsSetting)
		}
	}
	for _, c := range []struct {
		view  int
		query fanout.Query
		short bool // the timeout is short, so the policies are compared
	}{
		{20, fanout.Query{Fanout: 5, Budget: 200 * time.Millisecond}, true},
		{40, fanout.Query{Fanout: 3, Budget: 200 * time.Millisecond}, true},
		{20, fanout.Query{Fanout: 5, Budget: 400 * time.Millisecond}, false},
		{40, fanout.Query{Fanout: 3, Budget: 400 * time.Millisecond}, false},
	} {
		if graphsSetting == "" && !c.short {
			continue
		}
		t.Logf("%d nodes, 6 regions, view %d, fan-out %d, %s, %d graphs x %d origins, seeds 1 to %d", reachNodes, c.view, c.query.Fanout, c.query.Budget,
			graphs, origins, graphs)
		t.Logf(reachRow, "", "t50 ms", "t90 ms", "got90", "answered %", "left out", "messages", "regions", "racks of 60")
		answered := map[string]interval{}
		for _, p := range policies {
			var all []reachResult
			for seed := range uint64(graphs) {
				g := newGraph(rand.New(rand.NewPCG(seed+1, 0)), c.view)
				all = append(all, g.ask(t, seed+1, origins, c.query, p)...)
			}
			answered[p.name] = logRow(t, p.name, all)
		}
		for name, other := range answered {
			// Another order is significantly better if its confidence interval lies entirely above that of the real
			// one.
			if c.short && !strings.HasPrefix(name, "this order") && other.mean-other.half > answered[ours].mean+answered[ours].half {
				t.Errorf("view %d, fan-out %d: policy %s gets answers from %s %%, more than the real order's %s %%",
					c.view, c.query.Fanout, name, other, answered[ours])
			}
		}
	}
}

const reachRow = "%-26v %-12v %-12v %-6v %-12v %-10v %-13v %-10v %v"

// logRow logs one row of the table, and returns the percentage of nodes that answered.
func logRow(t *testing.T, name string, all []reachResult) interval {
	t.Helper()
	over := func(value func(reachResult) float64) interval {
		var values []float64
		for _, o := range all {
			values = append(values, value(o))
		}
		return intervalOf(values)
	}
	t90 := over(func(o reachResult) float64 { return o.t90 })
	answered := over(func(o reachResult) float64 { return 100 * o.answered })
	t.Logf(reachRow, name, over(func(o reachResult) float64 { return o.t50 }), t90, fmt.Sprintf("%.0f %%", 100*float64(t90.n)/float64(len(all))), answered,
		over(func(o reachResult) float64 { return o.leftOut }), over(func(o reachResult) float64 { return o.messages }),
		over(func(o reachResult) float64 { return o.regions }), over(func(o reachResult) float64 { return o.racks }))
	return answered
}
