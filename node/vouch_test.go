package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/view"
)

// Who evicted a member vouches for one that this had let in. Nobody but those above can take that back.
func TestVouchForOneBelow(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		n2 := nw.joinServer(2, n1)
		n3 := nw.joinServer(3, n2)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3}, 3)
		if err := f.Evict(context.Background(), n1.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "the evicted one is told", func() bool { return strings.Contains(n2.gossipSnapshot().Evicted, "evicted") })
		if err := f.Vouch(context.Background(), n3.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "one is back, and knows it", func() bool {
			return peerStates([]*testNode{f}, n3)[0] == view.Alive && n3.gossipSnapshot().Evicted == ""
		})
		if s := peerStates([]*testNode{f}, n2)[0]; s != view.Evicted {
			t.Errorf("the one between is %s", s)
		}
		if err := n2.Evict(context.Background(), n3.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("one that is out evicts: %v", err)
		}
		stopAll([]*testNode{f, n1, n2, n3})
	})
}

// A ruling that cannot count is refused, instead of being made in vain.
func TestEvictBelowAKeepingRuling(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		n2 := nw.joinServer(2, n1)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2}, 2)
		ctx := context.Background()
		if err := n1.Evict(ctx, n2.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "it is out", func() bool { return peerStates([]*testNode{f}, n2)[0] == view.Evicted })
		if err := f.Vouch(ctx, n2.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "it is back", func() bool { return peerStates([]*testNode{n1}, n2)[0] == view.Alive })
		if _, err := (adminBackend{n1.Node}).Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: n2.ID()}}); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicted again below a ruling that keeps it: %v", err)
		}
		stopAll([]*testNode{f, n1, n2})
	})
}
