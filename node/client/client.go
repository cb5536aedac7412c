// Package client provides a gRPC resolver and load balancer for g2g. Together they route each call
// to a peer that serves the requested gRPC service.
//
// Most programs do not use this package directly. They call Node.NewClient in package node, or pass
// the result of Node.DialOptions to grpc.NewClient, with a target such as g2g:///pkg.Service. The target
// g2g:///grpc-app/NAME reaches every service behind the routes of that name with the protocol grpc-app.
//
// # Load balancing
//
// The resolver lists the peers that serve the service, nearest first, and updates the list whenever
// the node's query order changes. The balancer spreads calls over four peers in the nearest available
// latency group, and over up to 64 under load. It avoids a peer that is much slower than the others
// or fails more calls. Unary calls overflow to a farther group while they would queue for longer than
// the detour takes. The balancer disconnects from a peer that leaves the query order, unless that peer is
// only unreachable and no other provider is left.
//
// With the target g2g:///pkg.Service?pick=order, peers are listed in the virtual query order
// instead, and each call goes to the first connected peer.
//
// # Retries
//
// A call fails over to another peer only if it is certain that the first peer did not process it:
// either the connection broke before the call was sent, or the peer refused its HTTP/2 stream. If
// a connection breaks after a call was sent, the call may have been executed, so the caller receives
// an error. So does the first caller of a route whose backend has just stopped. To retry idempotent
// methods in those cases too, configure a gRPC retry policy. Retries go to a different peer.
//
// # Scope
//
// This package owns only the choice of peer for each call. It must not hold certificates or compute
// the query order, both of which belong to the node.
package client

import (
	"context"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// Scheme is the URI scheme of targets that name a gRPC service, as in g2g:///pkg.Service.
const Scheme = "g2g"

// Values of a target's pick parameter, which selects the load balancing strategy, as in
// g2g:///pkg.Service?pick=order.
const (
	// PickNear spreads calls over peers in the nearest available latency group. It is the default.
	PickNear = "near"

	// PickOrder sends each call to the first available peer in the query order.
	PickOrder = "order"
)

// Policy is the name of the load balancer in a gRPC service config. The balancing strategy is set
// by the target's pick parameter, not by the service config.
const Policy = "g2g_query_order"

// ServiceConfig is the default gRPC service config. It selects [Policy] and configures no retries.
const ServiceConfig = `{"loadBalancingConfig":[{"` + Policy + `":{}}]}`

// Node is the interface through which the resolver and balancer use a node. Package node provides
// the implementation.
type Node interface {
	// Serving returns the peers that serve a gRPC service, in query order.
	Serving(service string) []gossip.Place

	// OrderReplaced returns a channel that is closed when the query order next changes.
	OrderReplaced() <-chan struct{}

	// Stopped returns a channel that is closed when the node has stopped.
	Stopped() <-chan struct{}

	// Lend reserves a slot in the node's connection pool for a connection to peer. The node calls
	// reconnect when the connection must be reestablished with current certificates. The callback
	// must not block.
	Lend(peer pki.ID, addresses []string, reconnect func()) (Loan, error)
}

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

// A doubter is a Node that knows the providers that are out of the query order only because calls to them
// fail. LastResorts returns those to try if there is no other, and whether calls should wait for one.
type doubter interface {
	Caller() patience.Caller
	LastResorts(service string) (places []gossip.Place, awaited bool)
}

// A widener is a Node that can look up more providers than usual. Widen must not block.
type widener interface{ Widen(service string) }

// A selfLister is a Node that may list itself as a provider. Loopback returns nil for any other provider.
type selfLister interface{ Loopback(pki.ID) attempt.Loopback }

// A tracker is a Node that shows where the calls of its balancers go.
type tracker interface {
	Track(service, pick string, report func() balance.Report) (untrack func())
}

// A Loan is a lease on a slot in a node's connection pool, for one of the balancer's connections.
// The balancer reports calls and state changes through it to keep the pool's statistics up to date.
type Loan interface {
	// Begin records the start of a call.
	Begin()

	// End records the outcome of a call and whether the call was sent.
	End(err error, sent bool)

	// Note records a change in the state of the connection.
	Note(state connectivity.State)

	// Return releases the slot.
	Return()
}

type pickedKey struct{}

// WithPicked returns a context that reports which peers handle an RPC. When an RPC is made with
// that context, the balancer passes the ID of the peer that it picks to report. If the RPC is
// retried, report can be called more than once. Callbacks already attached to ctx are also called.
func WithPicked(ctx context.Context, report func(peer pki.ID)) context.Context {
	if existing, ok := ctx.Value(pickedKey{}).(func(pki.ID)); ok {
		added := report
		report = func(peer pki.ID) {
			existing(peer)
			added(peer)
		}
	}
	return context.WithValue(ctx, pickedKey{}, report)
}

// Expected returns the ID of the node that is expected at a dialed address, given the attributes of
// that address. The TLS handshake must verify that the remote node has this ID. Expected reports
// false if the address did not come from this package's resolver.
func Expected(a *attributes.Attributes) (pki.ID, bool) {
	e, ok := attempt.EndpointOf(a)
	return e.Peer, ok
}
