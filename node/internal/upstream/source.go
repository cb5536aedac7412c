package upstream

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxMeasured  = 128             // providers of one service that are measured ahead of other peers
	measureEvery = 2 * time.Second // between checks of their samples while the order does not change
)

// A Node is what a [Source] needs. It holds no caller's filter.
type Node interface {
	SourceNode

	// Snapshot is as in [Network].
	Snapshot(withSelf bool) Snapshot

	// Identify returns what allow lists must know about a member of the snapshot.
	Identify(pki.ID) allow.Member

	// Await has the node probe a last resort while the query order stays the same. It must not block.
	Await(pki.ID)

	// Search keeps members that match the searches in the view until ctx is done. It calls ready once each search
	// has found one or given up for now.
	Search(ctx context.Context, searches []Search, ready func())

	// SearchMore makes Search keep more members for a while. It must not block.
	SearchMore([]Search)

	// SearchNow looks for one more member for each search, and returns when all have found one or given up.
	SearchNow(ctx context.Context, searches []Search)

	// Measure has the RTTs to the peers measured ahead of others.
	Measure(ctx context.Context, peers []pki.ID)

	// AddBalancer shows where a balancer's calls go, until remove is called.
	AddBalancer(t Target, report func() balance.Report) (remove func())
}

// A Source is the [ProviderSource] of a node's connections.
type Source struct {
	Node
	target   Target
	filter   Filter
	searches []Search
	withSelf bool
	caller   patience.Caller
	explains bool // no forward adds the reason to the errors of its calls
}

// ForwardResolver returns the resolver for the connection of an [Upstream].
func ForwardResolver(n Node, caller patience.Caller, s Selection) ResolverBuilder {
	return func(t Target) ProviderSource {
		return &Source{Node: n, target: t, filter: s.Filter, searches: s.Searches, withSelf: s.WithSelf, caller: caller}
	}
}

// ProgramResolver returns the resolver for a program's connections to the providers that a list allows. It serves any
// target.
func ProgramResolver(n Node, caller patience.Caller, list config.AllowList) ResolverBuilder {
	return func(t Target) ProviderSource {
		filter := t.Filter(list)
		return &Source{Node: n, target: t, filter: filter, searches: filter.Searches(), caller: caller, explains: true}
	}
}

func (s *Source) choice(withSelf bool) Choice {
	return Choose(s.filter, s.Snapshot(withSelf), s.Identify)
}

// Providers implements [ProviderSource].
func (s *Source) Providers() Providers {
	choice := s.choice(s.withSelf)
	set := Providers{Usable: choice.Usable(), Standby: choice.Standby()}
	if len(set.Usable) > 0 {
		return set
	}

	for _, r := range choice.LastResorts() {
		if s.caller.Tries(r.Doubt) {
			set.Usable = append(set.Usable, r.Place)
			set.Doubt.LastResort = true
		}
		if s.caller.Awaits(r.Doubt) {
			set.Doubt.Awaited = true
		}
		if s.caller != patience.Impatient {
			s.Await(r.ID)
		}
	}

	if s.explains {
		set.WhyNone = whyNone(s.target, choice)
	}
	return set
}

// Caller implements [ProviderSource].
func (s *Source) Caller() patience.Caller { return s.caller }

// balances reports whether the connection can have several providers.
func (s *Source) balances() bool { return len(s.searches) > 0 && s.filter.Peer.IsZero() }

// Track implements [ProviderSource].
func (s *Source) Track(report func() balance.Report) (untrack func()) {
	if !s.balances() {
		return func() {}
	}
	return s.AddBalancer(s.target, report)
}

// Widen implements [ProviderSource].
func (s *Source) Widen() { s.SearchMore(s.searches) }

// Replace implements [ProviderSource].
func (s *Source) Replace(ctx context.Context) { s.SearchNow(ctx, s.searches) }

// Discover implements [ProviderSource]. It also keeps the RTTs to the providers measured.
func (s *Source) Discover(ctx context.Context, ready func()) {
	var measuring sync.WaitGroup
	defer measuring.Wait()
	if s.balances() {
		measuring.Go(func() { s.keepMeasured(ctx) })
	}
	s.Search(ctx, s.searches, ready)
}

// keepMeasured returns when ctx is done or the node has stopped.
func (s *Source) keepMeasured(ctx context.Context) {
	for {
		var again <-chan time.Time
		replaced := s.OrderReplaced()
		places := s.choice(false).Usable() // the node itself needs no measurement to be the nearest
		if len(places) > 1 {               // otherwise, there is no choice to make
			places = latency.NearestFirst(places, func(p gossip.Place) int { return p.Rank })
			s.Measure(ctx, lists.Map(places[:min(len(places), maxMeasured)], func(p gossip.Place) pki.ID { return p.ID }))
			again = time.After(measureEvery)
		}

		select {
		case <-replaced:
		case <-again:
		case <-s.Stopped():
			return
		case <-ctx.Done():
			return
		}
	}
}
