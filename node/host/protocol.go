package host

import (
	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/order"
)

// Constants of the gossip protocol and the admin API.
const (
	ProtocolVersion = wire.ProtocolVersion
	BroadcastLife   = broadcasts.Life   // how long members pass on a broadcast
	MaxAdminMessage = admin.MaxMessage  // in bytes
	MaxEvents       = eventlog.RingSize // that a node retains
	MaxForget       = report.MaxForget  // peers in one request
	Unmeasured      = order.Unmeasured  // the latency group of a peer whose RTT is unknown
)

// OrderOnly rebuilds a virtual query order from the wanted peers, as a node does. The function group returns the index of a
// peer's latency group, with the farthest at 0, or [Unmeasured].
func OrderOnly[T any](peers []T, group func(T) int, wanted func(T) bool) []T {
	places := lists.Map(peers, func(peer T) order.Place[T] { return order.Place[T]{Peer: peer, Group: group(peer)} })
	return lists.Map(order.Only(places, wanted), func(place order.Place[T]) T { return place.Peer })
}

// NearestFirst sorts a virtual query order as a node does for a single call. See [OrderOnly] for group.
func NearestFirst[T any](peers []T, group func(T) int) []T { return order.Nearest(peers, group) }
