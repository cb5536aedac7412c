package services

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxMeasured  = 128             // providers of one service that are measured ahead of other peers
	measureEvery = 2 * time.Second // between checks of their samples while the order does not change
)

// Discover keeps providers of the service in the view, and their RTTs measured, until ctx is done.
// It calls ready once it has found one or given up for now.
func (c providers) Discover(ctx context.Context, service string, ready func()) {
	ctx, cancel := c.services.Life.Bind(ctx)
	defer cancel()
	var running, firstResults sync.WaitGroup // firstResults waits until each lookup has found a provider or given up
	if c.peer.IsZero() {
		running.Go(func() { c.measure(ctx, service) })
	}
	lookups := c.lookups(service)
	if slices.ContainsFunc(lookups, func(l wire.Lookup) bool { return l.Role != "" }) {
		_ = c.services.Self.AwaitRoles(ctx) // if ctx has ended, so do the searches
	}
	for _, l := range lookups {
		firstResults.Add(1)
		done := sync.OnceFunc(firstResults.Done)
		running.Go(func() {
			defer done()
			c.services.Maintain(ctx, l, done)
		})
	}
	firstResults.Wait()
	ready()
	running.Wait()
}

// Widen makes Discover look for more providers, because the known ones are busy. It does not block.
func (c providers) Widen(service string) {
	for _, l := range c.lookups(service) {
		c.services.Widen(l)
	}
}

// lookups returns the lookups that find the providers that the connection may use.
func (c providers) lookups(service string) []wire.Lookup {
	selector, _ := pki.ParseSelector(service) // the resolver has validated it
	searches := []proxy.Search{{Service: selector}}
	if c.forward != nil {
		searches = c.forward.Find
	}
	// No search is needed for the node itself.
	searches = lists.Filter(searches, func(s proxy.Search) bool { return s.Peer != c.services.Self.ID() })
	return lists.Map(searches, func(s proxy.Search) wire.Lookup {
		l := wire.Lookup{Service: s.Service.Service, Tags: pki.TagList(s.Service.Tags), Role: s.Role}
		if !s.Peer.IsZero() {
			l.Peer = s.Peer.String()
		}
		return l
	})
}

// measure keeps the RTTs to the providers measured until ctx is done.
func (c providers) measure(ctx context.Context, service string) {
	c.includesSelf = false // it needs no measurement to be the nearest
	for ctx.Err() == nil {
		var again <-chan time.Time
		replaced := c.OrderReplaced()
		if places := c.Serving(service); len(places) > 1 { // otherwise, there is no choice to make
			places = order.Nearest(places, func(p gossip.Place) int { return p.Rank })
			ids := lists.Map(places[:min(len(places), maxMeasured)], func(p gossip.Place) pki.ID { return p.ID })
			// An error means that the node has stopped or ctx is done.
			_ = c.services.Loop.DoWhenFree(ctx, func(now time.Time, m *gossip.Machine) { m.MeasureProviders(now, ids) })
			again = time.After(measureEvery)
		}
		select {
		case <-replaced:
		case <-again:
		case <-ctx.Done():
		}
	}
}
