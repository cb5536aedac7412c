package host

import (
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
)

// Constants of the gossip protocol and the admin API.
const (
	ProtocolVersion = wire.ProtocolVersion
	BroadcastLife   = records.BroadcastLife // how long members pass on a broadcast
	MaxAdminMessage = admin.MaxMessage      // in bytes
	MaxEvents       = core.RingSize         // that a node retains
	MaxForget       = queries.MaxForget     // peers in one request
	Unmeasured      = latency.Unmeasured    // the latency group of a peer whose RTT is unknown
)

// OrderOnly rebuilds a virtual query order from the wanted peers, as a node does. The function group returns the index of a
// peer's latency group, with the farthest at 0, or [Unmeasured].
func OrderOnly[T any](peers []T, group func(T) int, wanted func(T) bool) []T {
	places := lists.Map(peers, func(peer T) latency.Position[T] { return latency.Position[T]{Peer: peer, Group: group(peer)} })
	return lists.Map(latency.OrderOnly(places, wanted), func(place latency.Position[T]) T { return place.Peer })
}

// NearestFirst sorts a virtual query order as a node does for a single call. See [OrderOnly] for group.
func NearestFirst[T any](peers []T, group func(T) int) []T { return latency.NearestFirst(peers, group) }
