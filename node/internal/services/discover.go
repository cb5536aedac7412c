package services

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Search keeps members that match the searches in the view until ctx is done. It calls ready once each search has
// found one or given up for now.
func (n network) Search(ctx context.Context, searches []upstream.Search, ready func()) {
	ctx, cancel := n.services.Life.Bind(ctx)
	defer cancel()

	lookups := n.lookups(searches)
	if slices.ContainsFunc(lookups, func(l wire.Lookup) bool { return l.Role != "" }) {
		_ = n.services.Self.AwaitRoles(ctx) // if ctx has ended, so do the searches
	}

	var running, firstResults sync.WaitGroup // firstResults waits until each lookup has found a provider or given up
	for _, l := range lookups {
		firstResults.Add(1)
		done := sync.OnceFunc(firstResults.Done)
		running.Go(func() {
			defer done()
			n.services.Maintain(ctx, l, done)
		})
	}
	firstResults.Wait()
	ready()
	running.Wait()
}

// SearchMore makes Search look for more providers, because the known ones are busy. It does not block.
func (n network) SearchMore(searches []upstream.Search) {
	for _, l := range n.lookups(searches) {
		n.services.Widen(l)
	}
}

// SearchNow looks for one more member for each search, and returns when all have found one or given up.
func (n network) SearchNow(ctx context.Context, searches []upstream.Search) {
	ctx, cancel := n.services.Life.Bind(ctx)
	defer cancel()

	var running sync.WaitGroup
	for _, l := range n.lookups(searches) {
		running.Go(func() { n.services.Replace(ctx, l) })
	}
	running.Wait()
}

// Partial reports whether there may be providers beyond the view.
func (n network) Partial() bool { return n.services.Partial() }

// lookups returns the lookups for the searches.
func (n network) lookups(searches []upstream.Search) []wire.Lookup {
	// No search is needed for the node itself.
	searches = lists.Filter(searches, func(s upstream.Search) bool { return s.Peer != n.services.Self.ID() })
	return lists.Map(searches, func(s upstream.Search) wire.Lookup {
		l := wire.Lookup{Service: s.Service.Service, Tags: pki.TagList(s.Service.Tags), Role: s.Role}
		if !s.Peer.IsZero() {
			l.Peer = s.Peer.String()
		}
		return l
	})
}

// Measure has the RTTs to the peers measured ahead of others.
func (n network) Measure(ctx context.Context, peers []pki.ID) {
	// An error means that the node has stopped or ctx is done.
	_ = n.services.Loop.DoWhenFree(ctx, func(now time.Time, m *gossip.Machine) { m.MeasureProviders(now, peers) })
}
