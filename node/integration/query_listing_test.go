package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
)

// If the event loop is too slow to list the matching members, a query still returns its answers within its budget.
func TestQueryDoesNotWaitForALateListing(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(1)
		defer stopAll(nodes)
		// This cache serves one snapshot, and then waits for an event loop that never gets to it.
		var cache *lookup.ViewCache
		served := false
		cache = lookup.NewViewCache(func(ctx context.Context, f func(time.Time, *gossip.Machine)) error {
			if served {
				<-ctx.Done()
				return ctx.Err()
			}
			served = true
			defer cache.Observe(gossip.Effects{Order: true})
			return nodes[0].parts.Self.DoWithOrder(ctx, f)
		})
		finder := lookup.NewFinder(lookup.NewDirectory(cache, nil, nil), nodes[0].parts.Queries.Engine, nil)
		ctx, cancel := context.WithTimeout(nw.t.Context(), 2*time.Second)
		defer cancel()

		r, err := finder.Query(ctx, fanout.Query{Budget: time.Second, RequireAnswers: true})
		if ctx.Err() != nil {
			t.Error("the query outlasted its budget")
		}
		if len(r.Answers) != 1 || r.Exhaustive {
			t.Errorf("got %d answers and Exhaustive %t, want 1 and false", len(r.Answers), r.Exhaustive)
		}
		if !errors.Is(err, fanout.ErrIncomplete) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want ErrIncomplete without a context's error", err)
		}
	})
}
