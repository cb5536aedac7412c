package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/subsystem/replication"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

func TestPeerOfAnotherDimensionIsReported(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		a := nw.startFounder(func(tn *testNode) { tn.cfg.Data.Rate = 0 })
		b := nw.joinServer(1, a, func(b *testNode) { b.cfg.Data.Rate = 0 })
		var last Event
		wantAfter := func(d time.Duration, want string) {
			t.Helper()
			reading, cancel := context.WithTimeout(ctx, d)
			defer cancel()
			var got []string
			for e := range a.Events(reading) {
				if e.Kind == string(gossip.KindDimension) {
					got, last = append(got, e.Severity), e
				}
			}
			if strings.Join(got, " ") != want {
				t.Fatalf("got events %q, want %q", got, want)
			}
		}
		replace := func(n *testNode, dimension int) {
			_, err := n.ReplaceData(ctx, func() ([][]float32, bool, error) { return [][]float32{make([]float32, dimension)}, false, nil })
			testutil.NoError(t, err)
		}
		replace(a, 2)
		wantAfter(30*time.Second, "") // the peer has no data
		replace(b, 3)
		wantAfter(time.Minute, "warning")
		if last.Peer != b.ID() || !strings.Contains(last.Detail, "dimension 3 but this node's has 2") {
			t.Errorf("got event %+v, want one about the peer that names both dimensions", last)
		}
		replace(b, 2)
		wantAfter(time.Minute, "info")
		replace(b, 3)
		wantAfter(time.Minute, "") // rate limited
		wantAfter(replication.DimensionSpacing, "warning")
	})
}
