package node

import (
	"context"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
)

// ErrNoService is returned by [Node.RemoveService] if the seed address is not one that was added
// with [Node.AddService].
var ErrNoService = nodeerr.ErrNoService

// Services returns seed addresses, which nodes dial to discover each other. The list includes both
// the seed addresses of this node and those that its peers advertise. To find the peers that serve
// a gRPC service, use [Node.Serving].
func (n *Node) Services(ctx context.Context) (list []gossip.Service, err error) {
	return n.dialer.Seeds(ctx)
}

// AddService adds a seed address (host:port), which persists across restarts. Adding an address
// that is already present has no effect. To offer a service to members, use [Node.Listen].
func (n *Node) AddService(ctx context.Context, address string) error {
	return n.dialer.AddSeed(ctx, address)
}

// RemoveService removes a seed address that was added with [Node.AddService]. It returns
// [ErrNoService] for any other address, including one from the configuration.
func (n *Node) RemoveService(ctx context.Context, address string) error {
	return n.dialer.RemoveSeed(ctx, address)
}
