package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// "oldest" chooses among the nodes to which the action can apply, so a second action takes the next ones.
func TestOldestAreSelected(t *testing.T) {
	w := testutil.Must(newWorld(plan("nodes 8\nstart 1s\nat 2s kill oldest 2\nat 3s stop oldest 50%"), 1))
	w.run(5 * time.Second)

	up, _ := w.upNodes()
	got := lists.Map(up, func(n *node) string { return n.name })
	if want := []string{"n5", "n6", "n7"}; !slices.Equal(got, want) {
		t.Errorf("%v are up, want %v", got, want)
	}
}

func TestNodesJoinThroughTheIssuerWhileItIsUp(t *testing.T) {
	w := testutil.Must(newWorld(plan("nodes 8\ntoken issuer\nstart 1s\nat 5s stop oldest 2\nat 6s join 1"), 1))
	w.run(2 * time.Second)
	for _, n := range w.nodes[1:] {
		if got := n.acceptor().name; got != "n0" {
			t.Errorf("%s joins through %s, want n0", n.name, got)
		}
	}

	w.run(7 * time.Second)
	if got := w.nodes[8].acceptor().name; got != "n2" {
		t.Errorf("without the issuer, a node joins through %s, want n2", got)
	}
}

// A gradual join fills an empty region, and the network does not count as converged between two of its starts.
func TestRegionJoinsGradually(t *testing.T) {
	p := plan("nodes 8\nstart 1s\nlength 1m\nregion a 1\nregion b 0\nrtt a b 20ms\nat 10s join 50% region b over 40s")
	w := testutil.Must(newWorld(p, 1))
	for i, want := range []int{0, 1, 2, 3, 4, 4} {
		at := time.Duration(5+10*i) * time.Second
		w.run(at)
		if got := lists.Count(w.nodes, func(n *node) bool { return n.region == 1 }); got != want {
			t.Errorf("at %s, the region has %d nodes, want %d", at, got, want)
		}
	}

	r := play(t, p, 1)
	expectSettled(t, r)
	if took := r.Settled[1].TookS; took != nil && *took < 30 {
		t.Errorf("the network converged after %v s, but the last node started after 30 s", *took)
	}
}
