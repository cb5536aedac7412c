package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node warns when a peer's samples have another dimension than its own, and reports when they match again. A repeated
// warning is delayed by the rate limit.
func TestPeerOfAnotherDimensionIsReported(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		// A rate of 0 turns replication off, so each node has only its own samples.
		a := nw.startFounder(func(tn *testNode) { tn.cfg.Data.Rate = 0 })
		b := nw.joinServer(1, a, func(b *testNode) { b.cfg.Data.Rate = 0 })
		var lastEvent node.Event
		// wantAfter reads the first node's events for d, and checks the severities of those about dimensions.
		wantAfter := func(d time.Duration, want string) {
			t.Helper()
			reading, cancel := context.WithTimeout(ctx, d)
			defer cancel()
			var got []string
			for e := range a.Events(reading) {
				if e.Kind == string(gossip.KindDimension) {
					got, lastEvent = append(got, e.Severity), e
				}
			}
			if strings.Join(got, " ") != want {
				t.Fatalf("got events %q, want %q", got, want)
			}
		}
		setDimension := func(n *testNode, dimension int) {
			_, err := n.ReplaceData(ctx, func() ([][]float32, bool, error) { return [][]float32{make([]float32, dimension)}, false, nil })
			testutil.NoError(t, err)
		}
		setDimension(a, 2)
		wantAfter(30*time.Second, "") // the peer has no data
		setDimension(b, 3)
		wantAfter(time.Minute, "warning")
		if lastEvent.Peer != b.ID() || !strings.Contains(lastEvent.Detail, "dimension 3 but this node's has 2") {
			t.Errorf("got event %+v, want one about the peer that names both dimensions", lastEvent)
		}
		setDimension(b, 2)
		wantAfter(time.Minute, "info")
		setDimension(b, 3)
		wantAfter(time.Minute, "") // rate limited
		wantAfter(replication.DimensionSpacing, "warning")
	})
}
