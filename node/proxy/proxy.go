// Package proxy provides routes and forwards, which let programs in any language use a node's
// mTLS connections. This package is not meant for programs to import.
//
// It owns only the released names, and the adapter of [Network]. A node runs node/internal/call/proxy, so a
// new feature must not be added here.
package proxy

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
)

// Metadata keys that a node sets. A node strips every incoming key that starts with g2g-, in any
// spelling and from any sender, so a backend that finds one knows that its own node wrote it.
const (
	// PeerID holds the ID of the member at the other end of the mTLS connection.
	PeerID = proxy.PeerID
	// PeerMode holds the caller's mode, server or client.
	PeerMode = proxy.PeerMode
	// PeerRoles holds the caller's roles, separated by commas.
	PeerRoles = proxy.PeerRoles
)

type (
	// Routes passes the calls and tunnels of members to local backends.
	Routes = proxy.Routes
	// RoutesConfig is what [Routes] need of their node.
	RoutesConfig = proxy.RoutesConfig
	// A RouteStatus is a route in effect.
	RouteStatus = proxy.RouteStatus
	// A Dialer connects to host:port or unix:/path.
	Dialer = proxy.Dialer
	// Health is what a route knows about its backend.
	Health = proxy.Health

	// A Listener is the backend of a TCP route that a program in this process serves.
	Listener = proxy.Listener
	// Members is what a [Listener] needs to know about callers.
	Members = proxy.Members
	// An Accepted is a connection from a [Listener].
	Accepted = proxy.Accepted
	// An Addr is the address of one end of a connection between programs.
	Addr = proxy.Addr

	// Forwards passes the calls and connections of local programs to other members.
	Forwards = proxy.Forwards
	// A ForwardStatus is a forward in effect.
	ForwardStatus = proxy.ForwardStatus
	// A Change is a new set of forwards whose ports are bound. Call Commit or Cancel.
	Change = proxy.Change
	// A Target is what the method Dial of [Forwards] connects to.
	Target = proxy.Target
	// A Tunnel is a connection to a TCP service.
	Tunnel = proxy.Tunnel
)

// The values of Health.
const (
	Unchecked = proxy.Unchecked // no check has ended, or the route runs none
	Healthy   = proxy.Healthy
	Failing   = proxy.Failing // the last check failed, but the route is still advertised
	Unhealthy = proxy.Unhealthy
)

// NewRoutes returns an empty table.
func NewRoutes(c RoutesConfig) *Routes { return proxy.NewRoutes(c) }

// NewListener returns a listener that accepts connections until ctx ends. Its first Close calls remove.
func NewListener(ctx context.Context, addr Addr, members Members, remove func()) *Listener {
	return proxy.NewListener(ctx, addr, members, remove)
}

// ServiceName returns the service that a port number stands for. It returns any other text unchanged.
func ServiceName(text string) string { return proxy.ServiceName(text) }

// Codec returns the codec that passes frames through unchanged.
func Codec() encoding.CodecV2 { return proxy.Codec() }

// Reach returns the stats handler that every connection for proxied calls needs. It ignores other calls.
func Reach() stats.Handler { return attempt.StatsHandler{} }

// Providers returns how many peers serve a target.
type Providers func(target string) int

// Again returns dial options that make a call fail over to the next provider if its peer did not
// process it.
func Again(providers Providers) []grpc.DialOption {
	return attempt.Failover(attempt.Providers(providers))
}
