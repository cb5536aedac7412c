package node

import (
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/order"
)

// A Place is one peer's entry in the virtual query order, as returned by [Node.Order],
// [Node.Serving] and [Node.Near]. It is an alias for [gossip.Place] and has these fields:
//
//	ID         ID                // the peer's ID
//	Name       string            // the peer's name
//	Group      string            // its latency group ("A" is the nearest); empty if not measured
//	GroupLabel float64           // the group's RTT, in milliseconds
//	Rank       int               // index of the group (0 is the farthest), or order.Unmeasured
//	Addresses  []string          // addresses of its gossip port
//	Services   []string          // seed addresses that it advertises
//	Serves     []string          // full names of its gRPC services, sorted
//	Offers     []view.Offer      // its services with their protocol and health
//	Features   uint32            // optional protocol features that it supports
//	Tags       map[string]string // its tags
//	Relays     []view.Relay      // addresses of its relays, if it has any
//
// Place also embeds latency.Estimate, which describes the RTT to the peer. Its fields are the
// statistics Distance (the 20th percentile), Median, P99 and Spread. N is the number of
// measurements behind them.
type Place = gossip.Place

// Order returns the current virtual query order, which is the order in which this node queries its
// peers. Each peer that is alive and reachable appears once. The order alternates between distant
// and nearby peers, so the first few entries are a diverse sample of the network.
//
// The order is rebuilt at the interval set by order.rebuild, and within 200 ms of a peer being
// added or removed. Order is cheap to call. Callers must not modify the result.
func (n *Node) Order() []Place { return n.instance().Self.Order() }

// Serving returns the peers that advertise a gRPC service, in virtual query order. As with
// [Node.Order], the list alternates between distant and nearby peers. The argument is the full
// service name, optionally followed by tags that the peers must have, as in "pkg.Search?zone=eu".
//
// The result is cached until the order changes. Callers must not modify it.
func (n *Node) Serving(service string) []Place { return n.instance().Self.Serving(service) }

// Near returns the same peers as [Node.Serving], sorted by latency group with the nearest first.
// Peers whose RTT has not been measured come last. A connection from [Node.NewClientAllowing] prefers peers
// in this order, and spreads its calls over a few peers in the first available group.
func (n *Node) Near(service string) []Place {
	return order.Nearest(n.Serving(service), func(p Place) int { return p.Rank })
}

// OrderReplaced returns a channel that is closed when the query order next changes. Call it before
// [Node.Order] to avoid missing a change.
func (n *Node) OrderReplaced() <-chan struct{} { return n.instance().Self.OrderReplaced() }
