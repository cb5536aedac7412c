package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// An overlayNode is a node that knows its neighborhood, and can therefore take part in queries to all members.
type overlayNode struct {
	*node
	near Neighborhood
}

func (o *overlayNode) Neighborhood(context.Context) (*Neighborhood, error) { return &o.near, nil }

// faults are the probabilities with which a network's nodes and links misbehave.
type faults struct {
	hung    float64 // never responds
	crashes float64 // forwards the query and then never responds
	slow    float64 // its handler misses the deadline
	loss    float64 // of calls in one direction of a link
	samples float64 // its carrier is not an Overlay
	stale   float64 // of the peers that are not active, absent from a view
	late    float64 // of the entries of a view
}

// A network is a world whose nodes have views and symmetric active links, in one or two partitions.
type network struct {
	*world
	views   map[pki.ID]*overlayNode
	side    map[pki.ID]int
	hung    map[pki.ID]bool
	samples map[pki.ID]bool
	handles map[pki.ID]*atomic.Int64 // calls of the handler; absent for a node without one
}

// newNetwork builds a network of size nodes, divided into the given number of sides, with faults drawn from f. A view
// lists at most viewSize peers, plus active ones. The first node is the asker: it is on side 0, and never hangs,
// crashes or samples. Most nodes have a handler for "ask".
func newNetwork(t *testing.T, random *rand.Rand, size, viewSize, sides int, f faults) *network {
	n := &network{
		world: newWorld(size, 0, random, func(a, b pki.ID) time.Duration { return time.Duration(1+(a[2]^b[2])%20) * time.Millisecond }),
		views: map[pki.ID]*overlayNode{}, side: map[pki.ID]int{}, hung: map[pki.ID]bool{},
		samples: map[pki.ID]bool{}, handles: map[pki.ID]*atomic.Int64{},
	}
	active, lossy := map[[2]pki.ID]bool{}, map[[2]pki.ID]bool{}
	for i, id := range n.ids {
		n.side[id] = i % sides
		n.hung[id] = i > 0 && random.Float64() < f.hung
		n.samples[id] = i > 0 && random.Float64() < f.samples
		// Link the node to up to three earlier nodes of its side, so that each side is connected.
		for range min(3, i/sides) {
			other := n.ids[i-sides*(1+random.IntN(i/sides))]
			active[[2]pki.ID{id, other}], active[[2]pki.ID{other, id}] = true, true
		}
	}
	// Give each node a view of its active peers and of random other nodes of its side.
	for i, id := range n.ids {
		a := &overlayNode{node: n.nodes[id], near: Neighborhood{Whole: size <= viewSize}}
		for _, k := range random.Perm(size) {
			other := n.nodes[n.ids[k]]
			link := [2]pki.ID{id, other.id}
			listed := n.side[id] == n.side[other.id] && len(a.near.Peers) < viewSize && random.Float64() >= f.stale
			if other.id == id || (!active[link] && !listed) {
				continue
			}
			p := Peer{ID: other.id, Name: other.Name(), RTT: 2 * n.oneWay(id, other.id), Active: active[link]}
			if random.Float64() < f.late {
				p.Skip = fanout.Late
			} else {
				a.peers = append(a.peers, p)
			}
			a.near.Peers = append(a.near.Peers, p)
			lossy[link] = random.Float64() < f.loss
		}
		a.lost = func(to pki.ID) bool { return n.hung[to] || lossy[[2]pki.ID{id, to}] }
		a.crashes = i > 0 && random.Float64() < f.crashes
		n.views[id] = a
		if !n.samples[id] {
			// Only a carrier that is an Overlay lets the engine query all members.
			a.engine.cfg.Carrier = a
		}
		n.addHandler(t, a.node, random, f)
	}
	return n
}

// addHandler gives most nodes a handler, of which some fail and some are slow.
func (n *network) addHandler(t *testing.T, a *node, random *rand.Rand, f faults) {
	if random.IntN(4) == 0 {
		return
	}
	calls := new(atomic.Int64)
	fails := random.IntN(10) == 0
	slow := random.Float64() < f.slow
	n.handles[a.id] = calls
	if err := a.engine.Handle("ask", func(context.Context, []byte) ([]byte, error) {
		calls.Add(1)
		if slow {
			time.Sleep(fanout.MaxBudget)
		}
		if fails {
			return nil, errors.New("failed")
		}
		return []byte("yes"), nil
	}); err != nil {
		t.Fatal(err)
	}
}

// A result that is marked complete has an answer or an error from every live member in the asker's
// partition, whatever the size of the network and whatever fails (M13, M17).
func TestCompleteMeansEveryMember(t *testing.T) {
	testenv.Medium(t)
	outcomes := map[fanout.Coverage]int{}
	for seed := range uint64(300) {
		testutil.Bubble(t, func(t *testing.T) {
			defer time.Sleep(2 * fanout.MaxBudget) // until the slow handlers have returned
			random := rand.New(rand.NewPCG(seed, 32))
			size := 2 + random.IntN([]int{6, 30, 120}[seed%3])
			// Each kind of fault is usually absent, and otherwise rare or frequent.
			sometimes := func() float64 { return []float64{0, 0, 0, 0, 1 / float64(size), 0.2}[random.IntN(6)] }
			f := faults{
				hung: sometimes(), crashes: sometimes(), slow: sometimes(), loss: sometimes(),
				samples: sometimes(), stale: 3 * sometimes(), late: sometimes(),
			}
			viewSize := []int{8, 256}[random.IntN(2)]
			sides := 1 + random.IntN(4)/3 // one network in four is partitioned
			n := newNetwork(t, random, size, viewSize, sides, f)
			r, err := n.nodes[n.ids[0]].engine.Query(t.Context(), fanout.Query{Name: "ask"})
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			outcomes[r.Coverage]++
			for _, violation := range n.violations(r, f) {
				t.Errorf("seed %d, %d nodes, %+v: the result is %s, but %s", seed, size, f, r.Coverage, violation)
			}
		})
	}
	if min(outcomes[fanout.Complete], outcomes[fanout.Partial], outcomes[fanout.Unknown]) < 10 {
		t.Errorf("the seeds do not exercise every coverage: %v", outcomes)
	}
}

// violations lists the ways in which a result contradicts what happened in the network.
func (n *network) violations(r fanout.Result, f faults) (out []string) {
	for _, id := range n.ids {
		isThisNode := func(m fanout.Member) bool { return m.ID == id }
		name, calls := n.nodes[id].Name(), n.handles[id]
		reached, missed := slices.ContainsFunc(r.Reached, isThisNode), slices.ContainsFunc(r.Missed, isThisNode)
		answered := slices.ContainsFunc(r.Answers, func(a fanout.Answer) bool { return a.ID == id })
		reachable := n.side[id] == 0 && !n.hung[id]
		for text, violated := range map[string]bool{
			"is missing":                     r.Coverage == fanout.Complete && reachable && !reached,
			"is both reached and missed":     reached && missed,
			"cannot have been reached":       reached && !reachable,
			"was reached without its answer": reached && calls != nil && !answered,
			"answered without being reached": answered && !reached,
			"ran its handler twice":          calls != nil && calls.Load() > 1,
			"is unaccounted for":             n.side[id] == 0 && !reached && !missed && f == faults{slow: f.slow, stale: f.stale},
			"only sampled its neighbors":     r.Coverage == fanout.Complete && reachable && n.samples[id],
		} {
			if violated {
				out = append(out, name+" "+text)
			}
		}
	}
	// Incomplete views alone must not prevent a complete result.
	if f == (faults{stale: f.stale}) && r.Coverage != fanout.Complete {
		out = append(out, fmt.Sprintf("nothing failed; missed %v", r.Missed))
	}
	return out
}

// A small network costs one call per member, in the query order.
func TestSmallNetworksAreAskedDirectly(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		// All 50 nodes fit in a view of 256, so the asker calls the other 49 itself.
		n := newNetwork(t, rand.New(rand.NewPCG(1, 1)), 50, 256, 1, faults{})
		r, err := n.nodes[n.ids[0]].engine.Query(t.Context(), fanout.Query{})
		if err != nil || r.Coverage != fanout.Complete || len(r.Answers) != 50 || len(n.asked) != 49 || n.maxHops != 1 {
			t.Errorf("error %v: got %d answers from %d calls over %d hops, want 50 from 49 over 1",
				err, len(r.Answers), len(n.asked), n.maxHops)
		}
	})
}

// If a node fails after forwarding a query, the answers behind it are lost. The result names the members that gave them.
func TestLostAnswersAreNamed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		// With 60 nodes and views of 8, the query has to be relayed.
		n := newNetwork(t, rand.New(rand.NewPCG(2, 1)), 60, 8, 1, faults{})
		n.nodes[n.ids[1]].crashes = true
		r, err := n.nodes[n.ids[0]].engine.Query(t.Context(), fanout.Query{})
		lost := slices.ContainsFunc(r.Missed, func(m fanout.Member) bool { return m.Reason == fanout.Lost })
		if err != nil || r.Coverage != fanout.Partial || !lost || len(r.Reached) != len(r.Answers) {
			t.Errorf("got %v with %d answers, %d reached, missed %v; want partial coverage and a lost member",
				err, len(r.Answers), len(r.Reached), r.Missed)
		}
	})
}

// Under overload, a query waits for its turn, or fails with ErrBusy. It is never silently partial.
func TestOverloadWaitsOrFails(t *testing.T) {
	testenv.Medium(t)
	for _, c := range []struct {
		queries int
		budget  time.Duration
		busy    bool // some of the queries, but not all, must fail with ErrBusy
	}{
		{queries: 2 * MaxRunningPeer, budget: 10 * time.Second},
		{queries: 2 * MaxRunning, budget: 30 * time.Second},
		{queries: 2 * MaxRunning, budget: 2 * time.Second, busy: true}, // too short for all to get their turn
	} {
		testutil.Bubble(t, func(t *testing.T) {
			defer time.Sleep(fanout.MaxBudget)
			n := newNetwork(t, rand.New(rand.NewPCG(1, 1)), 3, 256, 1, faults{})
			for _, a := range n.nodes {
				a.engine.cfg.IDs = &countedIDs{}
				if err := a.engine.Handle("slow", func(context.Context, []byte) ([]byte, error) { time.Sleep(time.Second); return nil, nil }); err != nil {
					t.Fatal(err)
				}
			}
			var all sync.WaitGroup
			var busy atomic.Int64
			for range c.queries {
				// Queries that start in the same instant can split the peers' slots so that none has both.
				time.Sleep(time.Microsecond)
				all.Go(func() {
					r, err := n.nodes[n.ids[0]].engine.Query(t.Context(), fanout.Query{Name: "slow", Budget: c.budget})
					if errors.Is(err, fanout.ErrBusy) {
						busy.Add(1)
					} else if err != nil || r.Coverage != fanout.Complete || len(r.Answers) != 3 {
						t.Errorf("error %v: the result is %s with %d answers, missed %v; want complete with 3",
							err, r.Coverage, len(r.Answers), r.Missed)
					}
				})
			}
			all.Wait()
			if (busy.Load() > 0) != c.busy || busy.Load() == int64(c.queries) {
				t.Errorf("%d of %d queries with a budget of %s were refused", busy.Load(), c.queries, c.budget)
			}
		})
	}
}

// countedIDs is a source of IDs that is safe for concurrent use.
type countedIDs struct{ last atomic.Uint32 }

func (c *countedIDs) Read(b []byte) (int, error) {
	copy(b, fmt.Sprint(c.last.Add(1)))
	return len(b), nil
}

// In a network of three nodes, the result shows a failed handler, isolation or a missed member. Only a busy handler is an
// error of the engine.
func TestResultShowsGaps(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := newNetwork(t, rand.New(rand.NewPCG(1, 1)), 3, 256, 1, faults{})
		asker, other := n.views[n.ids[0]], n.nodes[n.ids[1]]
		if err := other.engine.Handle("fails", func(context.Context, []byte) ([]byte, error) { return nil, errors.New("no disk") }); err != nil {
			t.Fatal(err)
		}
		check := func(q fanout.Query, coverage fanout.Coverage, missed ...fanout.Member) fanout.Result {
			t.Helper()
			r, err := asker.engine.Query(t.Context(), q)
			if err != nil || r.Coverage != coverage || !slices.Equal(r.Missed, missed) {
				t.Errorf("query %+v: got %v, coverage %s, missed %v; want %s and %v", q, err, r.Coverage, r.Missed, coverage, missed)
			}
			return r
		}
		check(fanout.Query{}, fanout.Complete)
		if r := check(fanout.Query{Name: "fails"}, fanout.Complete); len(r.Answers) != 1 || r.Answers[0].Error != "no disk" {
			t.Errorf("with a failing handler: got %+v, want its error", r.Answers)
		}
		if err := other.engine.Handle("busy", func(context.Context, []byte) ([]byte, error) { return nil, fanout.ErrBusy }); err != nil {
			t.Fatal(err)
		}
		if r, err := asker.engine.Query(t.Context(), fanout.Query{Name: "busy"}); !errors.Is(err, fanout.ErrBusy) || len(r.Missed) != 1 {
			t.Errorf("with a busy handler: got %v, missed %v; want ErrBusy and one missed member", err, r.Missed)
		}
		asker.near.Isolated = true
		check(fanout.Query{}, fanout.Unknown)
		n.hung[other.id] = true
		check(fanout.Query{}, fanout.Partial, fanout.Member{ID: other.id, Name: "n1", Reason: fanout.Timeout})
		check(fanout.Query{Tags: map[string]string{"tier": "web"}}, fanout.Partial, fanout.Member{ID: other.id, Name: "n1", Reason: fanout.Timeout, Excused: true})
	})
}

// A peer's list of members is validated and limited, and it cannot speak for the asker.
func TestForgedMembers(t *testing.T) {
	many := make([]fanout.Member, fanout.MaxMembers+1)
	for i := range many {
		many[i] = fanout.Member{ID: pki.ID{9, byte(i >> 8), byte(i)}, Name: "x"}
	}
	for name, c := range map[string]struct {
		members []fanout.Member
		missed  string // in the result; an invalid list makes its sender n1 count as unreachable
	}{
		"no ID":    {[]fanout.Member{{Name: "x"}}, "[n1 unreachable]"},
		"name":     {[]fanout.Member{{ID: pki.ID{9}, Name: "a\x1b[2J"}}, "[n1 unreachable]"},
		"too many": {many, "[n1 unreachable]"},
		// pki.ID{1} is the ID of n0, which sends the query.
		"the asker": {[]fanout.Member{{ID: pki.ID{1}, Name: "forged", Reason: fanout.Busy}}, "[]"},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			n := newNetwork(t, rand.New(rand.NewPCG(1, 1)), 2, 256, 1, faults{})
			n.nodes[n.ids[1]].forges = func(_ Request, r Response) Response { r.Members = c.members; return r }
			r, err := n.nodes[n.ids[0]].engine.Query(t.Context(), fanout.Query{})
			missed := []string{}
			for _, m := range r.Missed {
				missed = append(missed, m.Name, m.Reason.String())
			}
			if err != nil || fmt.Sprint(missed) != c.missed || n.nodes[n.ids[0]].engine.heldBytes() != 0 {
				t.Errorf("%s: got error %v, missed %v; want missed %s and no memory held", name, err, missed, c.missed)
			}
		})
	}
}
