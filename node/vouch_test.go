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
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		n2 := w.joiner(2, n1)
		n3 := w.joiner(3, n2)
		w.allAlive(time.Minute, []*actor{f, n1, n2, n3}, 3)
		if err := f.Evict(context.Background(), n1.ID(), ""); err != nil {
			t.Fatal(err)
		}
		w.until(10*time.Second, "the evicted one is told", func() bool { return strings.Contains(n2.snapshot().Evicted, "evicted") })
		if err := f.Vouch(context.Background(), n3.ID()); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "one is back, and knows it", func() bool {
			return states([]*actor{f}, n3)[0] == view.Alive && n3.snapshot().Evicted == ""
		})
		if s := states([]*actor{f}, n2)[0]; s != view.Evicted {
			t.Errorf("the one between is %s", s)
		}
		if err := n2.Evict(context.Background(), n3.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("one that is out evicts: %v", err)
		}
		haltAll([]*actor{f, n1, n2, n3})
	})
}

// A ruling that cannot count is refused, instead of being made in vain.
func TestEvictBelowAKeepingRuling(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		n2 := w.joiner(2, n1)
		w.allAlive(time.Minute, []*actor{f, n1, n2}, 2)
		ctx := context.Background()
		if err := n1.Evict(ctx, n2.ID(), ""); err != nil {
			t.Fatal(err)
		}
		w.until(10*time.Second, "it is out", func() bool { return states([]*actor{f}, n2)[0] == view.Evicted })
		if err := f.Vouch(ctx, n2.ID()); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "it is back", func() bool { return states([]*actor{n1}, n2)[0] == view.Alive })
		if _, err := (adminBackend{n1.Node}).Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: n2.ID()}}); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicted again below a ruling that keeps it: %v", err)
		}
		haltAll([]*actor{f, n1, n2})
	})
}
