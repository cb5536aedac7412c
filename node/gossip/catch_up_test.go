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
	w := settled(t, 4, 5, 10*time.Second)
	away, rogue := w.nodes[1], w.nodes[2]
	w.cut = func(x, y *actor) bool { return x == away || y == away }
	side := []*actor{rogue}
	for _, name := range []string{"x", "y", "z"} {
		side = append(side, rogue.admits(name, pki.Server))
	}
	w.run(2 * awayAfter)
	rogue.do(func() { testutil.NoError(t, rogue.Broadcast(w.now, "deploy", nil)) })
	w.cut = func(x, y *actor) bool {
		return x == away && !slices.Contains(side, y) || y == away && !slices.Contains(side, x)
	}
	for _, x := range side {
		away.do(func() { away.Receive(w.now, x.ID(), x.Greeting(w.now)) })
		away.do(func() { away.compareRecords(w.now, away.view.Get(x.ID()), Hashes{}) })
	}
	away.do(func() {
		away.Receive(w.now, rogue.ID(), PushRequest{Records: Records{Broadcasts: rogue.broadcasts.Missing(nil, w.r)}})
	})
	for _, want := range []int{0, 1} {
		w.run(catchUpLimit * 3 / 4)
		if got := away.broadcasted(); len(got) != want {
			t.Errorf("delivered %q, want %d", got, want)
		}
	}
}
