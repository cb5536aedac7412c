package sim

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// floods is the number of origins from which reach is measured.
const floods = 50

// An Overlay is a snapshot of the gossip graph. It includes only nodes that are running and not
// suspended.
type Overlay struct {
	AtS              float64 `json:"at_s"`
	Nodes            int     `json:"nodes"`
	Reach            float64 `json:"reach"`             // mean fraction of nodes reached by flooding active links
	Hops             float64 `json:"hops"`              // mean path length to the nodes reached
	MaxHops          int     `json:"max_hops"`          // longest path length
	ActiveComponents int     `json:"active_components"` // connected components formed by active links
	ActiveLargest    float64 `json:"active_largest"`    // fraction of nodes in the largest active component
	MutualComponents int     `json:"mutual_components"` // like ActiveComponents, but without one-sided links
	ViewComponents   int     `json:"view_components"`   // connected components formed by alive and late view entries
	ViewLargest      float64 `json:"view_largest"`      // fraction of nodes in the largest view component
	KnownComponents  int     `json:"known_components"`  // like ViewComponents, but including address caches
	ActiveMean       float64 `json:"active_mean"`       // mean number of running active peers per node
	ActiveMin        int     `json:"active_min"`
	OneSided         int     `json:"one_sided"`      // active links that only one end knows about
	InMean           float64 `json:"in_degree_mean"` // mean number of views that contain a node
	InP99            int     `json:"in_degree_p99"`
	InMax            int     `json:"in_degree_max"`
}

// A graph is an adjacency list of the running nodes, which are identified by their index in up.
type graph [][]int32

// measure adds the current gossip graph and query orders to the report.
func (w *world) measure() {
	w.overlays = append(w.overlays, w.overlay())
	w.orders = append(w.orders, w.presences()...)
}

// overlay measures the current gossip graph.
func (w *world) overlay() Overlay {
	up, indexOf := w.upNodes()
	o := Overlay{AtS: time.Duration(w.now).Seconds(), Nodes: len(up)}
	if len(up) == 0 {
		return o
	}
	active, held, known := w.graphs(up, indexOf)
	o.ActiveComponents, o.ActiveLargest = active.components()
	o.MutualComponents, _ = active.mutual().components()
	o.ViewComponents, o.ViewLargest = held.components()
	o.KnownComponents, _ = known.components()
	o.degrees(active, held)
	o.OneSided = active.oneSided()
	o.reach(active)
	return o
}

// graphs returns the graphs of active links, of alive and late view entries, and of those entries
// plus the address caches. Links across a partition are left out.
func (w *world) graphs(up []*node, indexOf map[pki.ID]int32) (active, held, known graph) {
	active = make(graph, len(up))
	held = make(graph, len(up))
	known = make(graph, len(up))
	for i, n := range up {
		link := func(g graph, id pki.ID) {
			if j, ok := indexOf[id]; ok && !w.partitioned(n, up[j]) {
				g[i] = append(g[i], j)
			}
		}
		for _, id := range n.machine.ActivePeers() {
			link(active, id)
		}
		for _, e := range n.machine.Entries() {
			if !e.State.Fallen() {
				link(held, e.ID)
			}
		}
		known[i] = held[i][:len(held[i]):len(held[i])] // clipped, so that appending to it copies
		for _, a := range n.machine.AddressCache() {
			link(known, a.ID)
		}
	}
	return active, held, known
}

// components returns the number of weakly connected components, and the fraction of nodes in the
// largest.
func (g graph) components() (count int, largest float64) {
	// This is union-find: each component is a tree, and find returns its root.
	parent := make([]int32, len(g))
	for i := range parent {
		parent[i] = int32(i)
	}
	find := func(i int32) int32 {
		for parent[i] != i {
			parent[i] = parent[parent[i]]
			i = parent[i]
		}
		return i
	}

	for i, links := range g {
		for _, j := range links {
			parent[find(int32(i))] = find(j)
		}
	}

	sizes := make([]int, len(g))
	largestSize := 0
	for i := range g {
		root := find(int32(i))
		sizes[root]++
		if sizes[root] == 1 {
			count++
		}
		largestSize = max(largestSize, sizes[root])
	}
	return count, float64(largestSize) / float64(len(g))
}

// mutual returns the graph of the links that have a reverse link.
func (g graph) mutual() graph {
	both := make(graph, len(g))
	for i, links := range g {
		for _, j := range links {
			if slices.Contains(g[j], int32(i)) {
				both[i] = append(both[i], j)
			}
		}
	}
	return both
}

// oneSided counts the links that have no reverse link.
func (g graph) oneSided() (count int) {
	for i, links := range g {
		for _, j := range links {
			if !slices.Contains(g[j], int32(i)) {
				count++
			}
		}
	}
	return count
}

// degrees fills in the number of active peers per node, and the number of views that contain a node.
// The active graph has the active links, and the held graph has the alive and late view entries.
func (o *Overlay) degrees(active, held graph) {
	inDegrees := make([]int, len(held))
	links, entries := 0, 0
	o.ActiveMin = len(active)
	for i := range held {
		for _, j := range held[i] {
			inDegrees[j]++
		}
		links += len(active[i])
		entries += len(held[i])
		o.ActiveMin = min(o.ActiveMin, len(active[i]))
	}
	o.ActiveMean = float64(links) / float64(len(active))
	slices.Sort(inDegrees)
	o.InMean = float64(entries) / float64(len(inDegrees))
	o.InP99 = inDegrees[(len(inDegrees)-1)*99/100]
	o.InMax = inDegrees[len(inDegrees)-1]
}

// reach floods the active links from evenly spaced origins, and records coverage and path lengths.
func (o *Overlay) reach(active graph) {
	origins := min(floods, len(active))
	reached, hops := 0, 0
	for k := range origins {
		floodReached, floodHops, deepest := active.flood(k * len(active) / origins)
		reached += floodReached
		hops += floodHops
		o.MaxHops = max(o.MaxHops, deepest)
	}
	o.Reach = float64(reached) / float64(origins*len(active))
	o.Hops = float64(hops) / float64(max(1, reached-origins)) // an origin has no path to itself
}

// flood returns how many nodes are reachable from origin, including itself, and the sum and maximum
// of their distances.
func (g graph) flood(origin int) (reached, hops, deepest int) {
	depth := make([]int16, len(g)) // one more than the hops; 0 for not reached
	depth[origin] = 1
	order := append(make([]int32, 0, len(g)), int32(origin)) //nolint:gosec // at most MaxNodes
	for k := 0; k < len(order); k++ {
		i := order[k]
		deepest = int(depth[i] - 1)
		hops += deepest
		for _, j := range g[i] {
			if depth[j] == 0 {
				depth[j] = depth[i] + 1
				order = append(order, j)
			}
		}
	}
	return len(order), hops, deepest
}

// upNodes returns the nodes that are up, and the index of each among them.
func (w *world) upNodes() (up []*node, indexOf map[pki.ID]int32) {
	up, indexOf = lists.Filter(w.nodes, (*node).up), map[pki.ID]int32{}
	for i, n := range up {
		indexOf[n.id] = int32(i)
	}
	return up, indexOf
}
