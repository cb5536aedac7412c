package proxy

import (
	"context"
	"log/slog"
	"net"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/provider"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/call/upstream"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/pki"
)

// ForwardsConfig is what [Forwards] need of their node.
type ForwardsConfig struct {
	Listen     func(network, address string) (net.Listener, error)
	Network    Network
	Calls      *inflight.Tracker
	MaxMessage int
	Log        *slog.Logger

	// Routes holds the node's own routes, which then refuse the calls that would loop through these forwards. It may
	// be nil, and must not have had a call yet.
	Routes *Routes

	// Peers returns all known peers, including those that are not available. It may be nil.
	Peers func(context.Context) []gossip.Peer

	// RolesCommand returns the command that adds a role to those of a member, which is this node if the
	// chain is zero. It may be nil.
	RolesCommand func(member pki.Chain, role string) string
}

// A Network is the node as forwards see it.
type Network interface {
	// Order returns all available peers, and Serving those that match a selector.
	Order() []gossip.Place
	Serving(selector string) []gossip.Place

	// Connect returns a load-balanced connection to the providers that s describes.
	Connect(s Selection) (*grpc.ClientConn, error)
}

// A Selection describes the providers that a forward uses.
type Selection struct {
	Target string                  // as for package client
	Keep   func(gossip.Place) bool // which of the target's peers may get calls
	Find   []Search                // what to look for in a network larger than the view
	Use    Use

	// Allow, if not nil, must accept each provider as it appears in its handshake, for as long as the
	// connection lasts.
	Allow func(allow.Member) error
}

// A Use is what a connection to providers carries. It decides how long calls wait for a silent provider.
type Use = upstream.Use

// The uses.
const (
	ForTest    = upstream.ForTest    // a test of the path
	ForCalls   = upstream.ForCalls   // the calls of a gRPC forward
	ForTunnels = upstream.ForTunnels // the tunnels of a TCP forward, or of g2g connect
	ForProgram = upstream.ForProgram // the tunnels of the program that embeds the node
)

// A Search is for the providers of a service, or only for one member or the holders of a role.
type Search = provider.Search

// Searches returns one search for each entry of a list.
func Searches(service pki.Selector, list config.AllowList) []Search {
	return provider.Searches(service, list)
}

// NewForwards returns an empty table.
func NewForwards(c ForwardsConfig) *Forwards {
	return proxy.NewForwards(proxy.ForwardsConfig{
		Listen: c.Listen, Network: newAdapter(c.Network, c.Calls), Calls: c.Calls, MaxMessage: c.MaxMessage, Log: c.Log,
		Routes: c.Routes, Peers: c.Peers, RolesCommand: c.RolesCommand,
	})
}
