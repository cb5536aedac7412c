package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

const shortLivedRegion = `
nodes 6
start 1s
length 1m
region a 1
region b 0
rtt a b 20ms
at 5s measure
at 5s join 3 region b
at 20s measure
at 20s stop region b
at 20s measure
at 50s measure
at 50s kill all
`

func TestPresenceFollowsARegion(t *testing.T) {
	got := lists.Filter(play(t, plan(shortLivedRegion), 1).Orders, func(p Presence) bool { return p.Region == "b" })
	want := []Presence{
		{AtS: 5, Region: "b"},
		{AtS: 20, Region: "b", Nodes: 3, InOrders: 1, MembersMin: 2, MembersMedian: 3}, // a node is not in its own order
		{AtS: 20, Region: "b", InOrders: 1, MembersMin: 3, MembersMedian: 3},           // the failure is not detected yet
		{AtS: 50, Region: "b"},
		{AtS: 60, Region: "b"}, // no node is left
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// The counts that the report takes from views equal those of the real orders, also while members join and fail.
func TestPresenceAgreesWithQueryOrders(t *testing.T) {
	w := testutil.Must(newWorld(plan(shortLivedRegion), 1))
	for at := time.Duration(0); at < w.plan.Length; at += 100 * time.Millisecond {
		w.run(at)
		for _, n := range lists.Filter(w.nodes, (*node).up) {
			want := make([]int, len(w.plan.Regions))
			for _, p := range n.machine.Order(n.clock()) {
				want[w.byID[p.ID].region]++
			}
			if got := n.orderByRegion(); !slices.Equal(got, want) {
				t.Fatalf("%s at %s: counted %v members by region, but its order has %v", n.name, at, got, want)
			}
		}
	}
}
