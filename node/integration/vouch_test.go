package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/view"
)

// After evicting a member, a node vouches for one of that member's descendants. Only that one is reinstated, and its
// evicted parent cannot undo that.
func TestVouchForADescendantOfAnEvictedMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		evicted := nw.joinServer(1, f)
		child := nw.joinServer(2, evicted)
		grandchild := nw.joinServer(3, child)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, evicted, child, grandchild}, 3)
		if err := f.Evict(context.Background(), evicted.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "the evicted member's child learns of the eviction", func() bool {
			return strings.Contains(child.gossipSnapshot().Evicted, "evicted")
		})
		if err := f.Vouch(context.Background(), grandchild.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "the grandchild is reinstated and knows it", func() bool {
			return peerStates([]*testNode{f}, grandchild)[0] == view.Alive && grandchild.gossipSnapshot().Evicted == ""
		})
		if s := peerStates([]*testNode{f}, child)[0]; s != view.Evicted {
			t.Errorf("its parent is %s, want evicted", s)
		}
		if err := child.Evict(context.Background(), grandchild.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("Evict by an evicted node: got %v, want ErrNotAbove", err)
		}
		stopAll([]*testNode{f, evicted, child, grandchild})
	})
}

// An eviction that a higher authority's vouch would override is refused, instead of being signed without effect.
func TestEvictionCannotOverrideAHigherVouch(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		parent := nw.joinServer(1, f)
		child := nw.joinServer(2, parent)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, parent, child}, 2)
		ctx := context.Background()
		if err := parent.Evict(ctx, child.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(10*time.Second, "the founder sees the eviction", func() bool {
			return peerStates([]*testNode{f}, child)[0] == view.Evicted
		})
		if err := f.Vouch(ctx, child.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Minute, "the member is reinstated", func() bool { return peerStates([]*testNode{parent}, child)[0] == view.Alive })
		if _, err := parent.parts.Evictor.ApplyRevocation(ctx, members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: child.ID()}}); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicting again after the founder's vouch: got %v, want ErrNotAbove", err)
		}
		stopAll([]*testNode{f, parent, child})
	})
}
