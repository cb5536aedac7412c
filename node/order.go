package node

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
)

// orderPatience limits the wait for a pending order, because the methods that return one take no context.
const orderPatience = 5 * time.Second

// Order returns the current virtual query order, which is the order in which this node queries its
// peers. Each peer that is alive and reachable appears once. The order alternates between distant
// and nearby peers, so the first few entries are a diverse sample of the network.
//
// The order is rebuilt at the interval set by order.rebuild, and when a peer is added or removed. The entries
// have no Age, and no fields about data. The result is cached until the order changes, so callers must not modify it.
// Just after a change, Order waits for the node to rebuild it, so do not call it from the handler of Options.Log.
func (n *Node) Order() []Peer {
	return n.ordered(orderKey{}, (*core.QueryOrder).Order)
}

// Serving returns the peers in [Node.Order] that provide a service, in virtual query order. The argument is the full
// service name, optionally followed by tags that the peers must have, as in "pkg.Search?zone=eu".
//
// Any member can claim a service. To list only those that you trust, use [Node.Providers].
func (n *Node) Serving(service string) []Peer {
	return n.ordered(servingKey(service), func(q *core.QueryOrder) []gossip.Place { return q.Serving(service) })
}

// Near returns the same peers as [Node.Serving], sorted by latency group with the nearest first.
// Peers whose RTT has not been measured come last. A connection from [Node.NewClientAllowing] prefers peers
// in this order, and spreads its calls over a few peers in the first available group.
func (n *Node) Near(service string) []Peer {
	return n.ordered(nearKey(service), func(q *core.QueryOrder) []gossip.Place {
		return latency.NearestFirst(q.Serving(service), func(p gossip.Place) int { return p.Rank })
	})
}

// The keys under which the results of Order, Serving and Near are cached.
type (
	orderKey   struct{}
	servingKey string
	nearKey    string
)

// ordered returns the peers that pick selects from the current order.
func (n *Node) ordered(key any, pick func(*core.QueryOrder) []gossip.Place) []Peer {
	ctx, cancel := context.WithTimeout(context.Background(), orderPatience)
	defer cancel()
	current, _ := n.instance().Self.Current(ctx) // a node that has stopped or is stuck keeps its last order
	return core.Derive(current, key, func() (peers []Peer) {
		for _, place := range pick(current) {
			if server, ok := current.Server(place.ID); ok {
				p := serverAsPeer(server)
				p.Latency = place.RTT
				p.Group = place.Group
				peers = append(peers, p)
			}
		}
		return peers
	})
}
