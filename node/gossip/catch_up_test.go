package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// After a partition, a node that reaches only one peer and that peer's new accomplices holds their
// broadcasts, but not for ever.
func TestCatchUpAfterAPartition(t *testing.T) {
	nw := convergedNetwork(t, 4, 5, 10*time.Second)
	away, rogue := nw.nodes[1], nw.nodes[2]
	nw.partitioned = func(x, y *testNode) bool { return x == away || y == away }
	side := []*testNode{rogue}
	for _, name := range []string{"x", "y", "z"} {
		side = append(side, rogue.admits(name, pki.Server))
	}
	nw.advance(2 * awayAfter)
	rogue.step(func() { testutil.NoError(t, rogue.Broadcast(nw.now, "deploy", nil)) })
	nw.partitioned = func(x, y *testNode) bool {
		return x == away && !slices.Contains(side, y) || y == away && !slices.Contains(side, x)
	}
	for _, x := range side {
		away.step(func() { away.Receive(nw.now, x.ID(), x.Greeting(nw.now)) })
		away.step(func() { away.compareRecords(nw.now, away.view.Get(x.ID()), Hashes{}) })
	}
	away.step(func() {
		away.Receive(nw.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: rogue.broadcasts.Missing(nil, nw.random)}})
	})
	for _, want := range []int{0, 1} {
		nw.advance(catchUpLimit * 3 / 4)
		if got := away.broadcasted(); len(got) != want {
			t.Errorf("delivered %q, want %d", got, want)
		}
	}
}
