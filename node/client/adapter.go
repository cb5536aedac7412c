package client

import (
	"context"
	"slices"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/call/balance"
	"github.com/g2g-net/g2g/node/internal/call/balancer"
	"github.com/g2g-net/g2g/node/internal/call/provider"
	"github.com/g2g-net/g2g/node/internal/conn/patience"
	"github.com/g2g-net/g2g/pki"
)

// A program's [Node] may have the following methods too. The list is closed: a new feature extends balancer.Source.

// A settler is a Node with a startup period during which it may not know every provider yet, so
// calls wait instead of failing. The channel from Settled is closed when that period ends.
type settler interface{ Settled() <-chan struct{} }

// A discoverer is a Node that can look up providers beyond its view. Discover runs until ctx is
// done, and calls ready, perhaps repeatedly, once its first search has ended.
type discoverer interface {
	Discover(ctx context.Context, service string, ready func())
}

// A presenter is a Node with a request header that each peer needs to see once. The value is empty if
// there is none.
type presenter interface {
	Credentials() (key string, value []byte)
}

// An explainer is a Node that may know why it lists no provider. WhyNone returns nil if it does not.
type explainer interface{ WhyNone(service string) error }

// A standbyLister is a Node that knows the peers that have withdrawn a service, and may have recovered.
type standbyLister interface{ Unhealthy(string) []gossip.Place }

// A widener is a Node that can look up more providers than usual. Widen must not block.
type widener interface{ Widen(service string) }

// A pathKeeper is a Loan that arranges the addresses to dial.
type pathKeeper interface{ KeepPaths([]string) []string }

// defaults implements the optional methods that a Node or a Loan lacks.
type defaults struct{}

func (defaults) Discover(_ context.Context, _ string, ready func()) { ready() }
func (defaults) Credentials() (key string, value []byte)            { return "", nil }
func (defaults) WhyNone(string) error                               { return nil }
func (defaults) Unhealthy(string) []gossip.Place                    { return nil }
func (defaults) Widen(string)                                       {}
func (defaults) KeepPaths(paths []string) []string                  { return paths }

func (defaults) Settled() <-chan struct{} {
	settled := make(chan struct{})
	close(settled)
	return settled
}

// optional returns v if it implements I, and otherwise the fallback.
func optional[I any](v any, fallback I) I {
	if implementation, ok := v.(I); ok {
		return implementation
	}
	return fallback
}

// A source adapts a Node to [balancer.Source], for one target.
type source struct {
	Node
	settler
	presenter
	discoverer discoverer
	explainer  explainer
	standby    standbyLister
	widener    widener

	service string
	filter  provider.Filter
}

func newSource(n Node, t balancer.Target) *source {
	return &source{
		Node:       n,
		settler:    optional[settler](n, defaults{}),
		presenter:  optional[presenter](n, defaults{}),
		discoverer: optional[discoverer](n, defaults{}),
		explainer:  optional[explainer](n, defaults{}),
		standby:    optional[standbyLister](n, defaults{}),
		widener:    optional[widener](n, defaults{}),
		service:    t.Service,
		filter:     t.Filter(config.AllowList{}),
	}
}

func (s *source) Providers() balancer.Providers {
	set := balancer.Providers{Usable: s.withProtocol(s.Serving(s.service))}
	if len(set.Usable) == 0 {
		set.WhyNone = s.explainer.WhyNone(s.service)
	}

	// A peer can be in both lists, because a Node has no snapshots.
	set.Standby = slices.DeleteFunc(s.withProtocol(s.standby.Unhealthy(s.service)), func(p gossip.Place) bool {
		return slices.ContainsFunc(set.Usable, func(q gossip.Place) bool { return q.ID == p.ID })
	})
	return set
}

// withProtocol returns the places that have the target's protocol. The Node has decided about all else.
func (s *source) withProtocol(places []gossip.Place) []gossip.Place {
	return lists.Filter(places, func(p gossip.Place) bool { return !s.filter.CheckRecord(p).Has(provider.WrongProtocol) })
}

func (s *source) Lend(peer pki.ID, addresses []string, reconnect func()) (balancer.Lease, error) {
	loan, err := s.Node.Lend(peer, addresses, reconnect)
	if err != nil {
		return nil, err
	}
	return lease{loan, optional[pathKeeper](loan, defaults{})}, nil
}

func (s *source) Discover(ctx context.Context, ready func()) {
	s.discoverer.Discover(ctx, s.service, ready)
}

func (s *source) Widen() { s.widener.Widen(s.service) }

// A program's Node decides in Discover when to search.

func (*source) Partial() bool           { return false }
func (*source) Replace(context.Context) {}

// A program cannot supply these methods, because it cannot name their types.

func (*source) Caller() patience.Caller                      { return patience.Impatient }
func (*source) Loopback(pki.ID) attempt.Loopback             { return nil }
func (*source) Track(func() balance.Report) (untrack func()) { return func() {} }

// A lease adapts a Loan to [balancer.Lease].
type lease struct {
	Loan
	pathKeeper
}
