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

// After evicting a member, a node vouches for one of that member's descendants. Only that one is reinstated, and its
// evicted parent cannot undo that.
func TestVouchForADescendantOfAnEvictedMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		n2 := nw.joinServer(2, n1)
		n3 := nw.joinServer(3, n2)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3}, 3)
		if err := f.Evict(context.Background(), n1.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "the evicted member's child learns of the eviction", func() bool {
			return strings.Contains(n2.gossipSnapshot().Evicted, "evicted")
		})
		if err := f.Vouch(context.Background(), n3.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "the grandchild is reinstated and knows it", func() bool {
			return peerStates([]*testNode{f}, n3)[0] == view.Alive && n3.gossipSnapshot().Evicted == ""
		})
		if s := peerStates([]*testNode{f}, n2)[0]; s != view.Evicted {
			t.Errorf("its parent is %s, want evicted", s)
		}
		if err := n2.Evict(context.Background(), n3.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("Evict by an evicted node: got %v, want ErrNotAbove", err)
		}
		stopAll([]*testNode{f, n1, n2, n3})
	})
}

// An eviction that a higher authority's vouch would override is refused, instead of being signed without effect.
func TestEvictionCannotOverrideAHigherVouch(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		n2 := nw.joinServer(2, n1)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2}, 2)
		ctx := context.Background()
		if err := n1.Evict(ctx, n2.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "the founder sees the eviction", func() bool {
			return peerStates([]*testNode{f}, n2)[0] == view.Evicted
		})
		if err := f.Vouch(ctx, n2.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "the member is reinstated", func() bool { return peerStates([]*testNode{n1}, n2)[0] == view.Alive })
		if _, err := (adminBackend{n1.Node}).Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: n2.ID()}}); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicting again after the founder's vouch: got %v, want ErrNotAbove", err)
		}
		stopAll([]*testNode{f, n1, n2})
	})
}
