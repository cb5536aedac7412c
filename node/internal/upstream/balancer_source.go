package upstream

import (
	"context"

	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// A ProviderSource supplies the providers of one target.
type ProviderSource interface {
	SourceNode

	// Providers returns the providers now. The result changes only with the query order.
	Providers() Providers

	// Discover looks for providers beyond the view until ctx is done. It calls ready, perhaps repeatedly, once its
	// first search has ended.
	Discover(ctx context.Context, ready func())

	// Widen makes Discover look for more providers, because the known ones are busy. It must not block.
	Widen()

	// Replace searches for another provider, because the known ones take no calls. When it returns, Providers has any
	// that it has found.
	Replace(ctx context.Context)

	// Caller returns the kind of caller that the connection is for.
	Caller() patience.Caller

	// Track shows where the balancer's calls go, until untrack is called.
	Track(report func() balance.Report) (untrack func())
}

// Providers are the members that a balancer may call. None is in both lists.
type Providers struct {
	Usable  []gossip.Place // in query order
	Standby []gossip.Place // they have withdrawn the service, and may have recovered
	Doubt   Doubt
	WhyNone error // why no provider is in the query order; may be nil
}

// A Doubt describes a service whose providers are all out of the query order, because calls to them fail.
type Doubt struct {
	LastResort bool // the usable providers are such providers
	Awaited    bool // calls wait for such a provider, even if it is not listed
}

// available reports whether a provider is in the query order.
func (p Providers) available() bool { return len(p.Usable) > 0 && !p.Doubt.LastResort }

// SourceNode is the part of a ProviderSource that is the same for all targets.
type SourceNode interface {
	// OrderReplaced returns a channel that is closed when the query order next changes.
	OrderReplaced() <-chan struct{}

	// Settled returns a channel that is closed once the node has had time to hear of providers. Until then, calls wait
	// instead of failing.
	Settled() <-chan struct{}

	// Stopped returns a channel that is closed when the node has stopped.
	Stopped() <-chan struct{}

	// Partial reports whether there may be providers beyond the view. It must not block.
	Partial() bool

	// Lend reserves a slot in the connection pool. The node calls reconnect, which does not block, when the connection
	// must be reestablished with current certificates.
	Lend(peer pki.ID, addresses []string, reconnect func()) (Lease, error)

	// Loopback returns the dialer for a provider that is the node itself, and nil for a peer.
	Loopback(provider pki.ID) inflight.OwnRoutes

	// Credentials returns a request header that each peer needs to see once. The value is empty if there is none.
	Credentials() (key string, value []byte)
}

// A Lease is a slot in the connection pool. The balancer reports its calls and states to it, for the pool's statistics.
type Lease interface {
	Begin()
	End(err error, sent bool)
	Note(connectivity.State)
	Return()

	// KeepPaths returns the paths to dial, given those in the peer's member record.
	KeepPaths([]string) []string
}
