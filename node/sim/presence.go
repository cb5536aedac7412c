package sim

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A Presence reports how well one region is represented in the query orders of the nodes that are
// running and not suspended. A failed member counts for as long as an order contains it.
type Presence struct {
	AtS           float64 `json:"at_s"`
	Region        string  `json:"region"`
	Nodes         int     `json:"nodes"`       // its nodes that are running and not suspended
	InOrders      float64 `json:"in_orders"`   // fraction of orders that contain any of its members
	MembersMin    int     `json:"members_min"` // fewest of its members in one order
	MembersMedian int     `json:"members_median"`
}

// presences measures the current presence of each region.
func (w *world) presences() (rows []Presence) {
	up := lists.Filter(w.nodes, (*node).up)
	orders := lists.Map(up, (*node).orderByRegion)

	for i, region := range w.plan.Regions {
		p := Presence{AtS: time.Duration(w.now).Seconds(), Region: region.Name}
		if len(up) > 0 {
			members := lists.Map(orders, func(counts []int) int { return counts[i] })
			slices.Sort(members)

			p.Nodes = lists.Count(up, func(n *node) bool { return n.region == i })
			p.InOrders = float64(lists.Count(members, func(count int) bool { return count > 0 })) / float64(len(up))
			p.MembersMin = members[0]
			p.MembersMedian = members[len(members)/2]
		}
		rows = append(rows, p)
	}
	return rows
}

// orderByRegion returns how many members of each region the node's query order contains. It reads the
// view, because Machine.Order draws random numbers, and a measurement must not change the run.
func (n *node) orderByRegion() []int {
	counts := make([]int, len(n.w.plan.Regions))
	for _, e := range n.machine.Entries() {
		if e.State == view.Alive && !e.Unreachable {
			counts[n.w.byID[e.ID].region]++
		}
	}
	return counts
}
