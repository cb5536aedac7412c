package node

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/instance"
)

// Options connects a node to the program that embeds it. All fields are optional, and most programs
// need only the first few.
type Options struct {
	// Token is a token as printed by "g2g nominate". Start uses it to join if the node does not yet
	// belong to a network. A different standing token replaces the one that the node joined with.
	// Token and Found are mutually exclusive.
	Token string

	// Found is the name of a network to create if the node does not yet belong to one.
	Found string

	// Log receives the node's log output. If it is nil, the output is discarded, except that the node
	// warns through [slog.Default] if it cannot join, is evicted or ignores an option. The handler runs on the node's
	// event loop, so a program whose log can block should write it from another goroutine.
	Log *slog.Logger

	// Setup is called before the node starts serving. Use it to call [Node.RegisterService] for a
	// server that needs the node, or [Node.HandleQuery] or [Node.SetTags]. Methods that need the
	// network, such as [Node.Peers] and [Node.Query], fail with [ErrNoNetwork], so call them
	// once Start has returned. The node does not run until Setup returns, so wait for events only in
	// another goroutine. If Setup returns an error, Start fails.
	Setup func(*Node) error

	// Services registers the program's gRPC services. It is called before the gossip port opens.
	// Each service needs a list in Allow. [CallerFrom] identifies the caller.
	// The protobuf packages g2g and g2g.* are reserved. A client-mode node opens no ports and
	// therefore serves no calls.
	//
	// Streams have no maximum lifetime. They outlive certificate rotations, and end when either node
	// is evicted, revokes its certificates or stops.
	//
	// Messages are limited by proxy.max_message, and a call's headers to 32 KiB. To serve
	// reflection, call reflection.Register(r.(reflection.GRPCServer)) on the argument r.
	//
	// If the program registers grpc.health.v1.Health, the node calls its Check every second and before
	// each call to another service. A service that is NOT_SERVING gets no new calls, and callers fail over.
	Services func(grpc.ServiceRegistrar)

	// GRPCServer is like Services, for older generated code that needs a *grpc.Server. Everything that
	// applies to Services applies to it too. The server only collects services and cannot be started.
	// GRPCServer is called once, before Services.
	GRPCServer func(*grpc.Server)

	// Allow names the members that may call the services that Services or Setup registers. Others get
	// PermissionDenied. Its keys are full service names, or "*" for the services without an entry.
	// [Start] fails with [ErrInvalid] if a service has no list. See also [Node.SetAllow].
	Allow map[string]AllowList

	// UnaryInterceptors and StreamInterceptors wrap the methods registered by Services. The first
	// interceptor is the outermost. They run after the caller has been authenticated, so they can
	// use [CallerFrom]. They do not apply to g2g's own methods. Nor do they apply to calls that the
	// node proxies to a backend in Config.Routes. Those calls are passed on as raw bytes, so the
	// backend must check them itself.
	UnaryInterceptors  []grpc.UnaryServerInterceptor
	StreamInterceptors []grpc.StreamServerInterceptor

	// StatsHandler, such as otelgrpc.NewServerHandler(), observes the calls of the methods that Services
	// registers, including refused ones. It sees no other calls, and no connection events.
	StatsHandler stats.Handler

	// Patient makes the program's calls and connections outlast an outage or a change of networks. If a peer
	// falls silent and no other provider could take its calls, they wait 70 seconds for any path to it, even if it
	// is declared dead, and new calls wait up to 10 seconds. Otherwise, calls fail when their socket does, or their
	// peer is declared dead. It applies to [Node.NewClientAllowing], [Node.Dial], [Node.DialContext] and their variants.
	// Forwards follow the setting proxy.patient instead.
	Patient bool

	// Items gives the node access to the application's data for replication. The node exchanges
	// items with peers whose data signatures differ from its own. Start fails unless
	// signature.source is "application".
	Items Items

	// At is the registration address (host:port) of the member to join through. It overrides the
	// addresses in Token.
	At string

	// Renew returns the latest standing (reusable) token. A node that joined with a standing token
	// calls Renew about every 15 seconds. If the result is a different valid token, the node switches
	// its membership to that token.
	Renew func() (string, error)

	// NoAdmin disables the admin socket, which g2g commands need to control the running node. Other
	// members then cannot inspect the node with --on either.
	NoAdmin bool

	// Version is the program version that "g2g status" shows. It defaults to the package variable
	// [Version].
	Version string

	// Reloader lets "g2g reload" reload the program's configuration. If it is nil, that command
	// fails, and "g2g config view" shows the node's settings without their origins.
	Reloader Reloader

	// The remaining fields replace the network underneath the node, mainly in tests.
	//
	// Listen opens the node's own TCP ports. The default is [net.Listen]. To accept connections from
	// members, use [Node.Listen] instead.
	Listen func(network, address string) (net.Listener, error)

	// Dial opens the connections that carry the node's TLS traffic, and must return when ctx is done.
	// The default dials TCP. If
	// Config.Outbound.Proxy is set, Dial connects to the proxy instead of to peers. With a custom Dial,
	// connections through a relay never become direct, IPv4 addresses are not translated for NAT64, and
	// routes cannot set MemberAddress.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Resolve looks up the host names that the node dials. If it is nil and Dial is set, host names
	// are passed to Dial unresolved. If both are nil, the system resolver is used. On an IPv6-only
	// network, the node also asks it for ipv4only.arpa, to find the NAT64 gateway (RFC 7050).
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
}

// forInstance returns the internal form of o.
func (o Options) forInstance() instance.Options {
	opt := instance.Options{
		Token: o.Token, Found: o.Found, At: o.At, Renew: o.Renew, Log: o.Log,
		Services: o.Services, GRPCServer: o.GRPCServer, Allow: o.Allow,
		UnaryInterceptors: o.UnaryInterceptors, StreamInterceptors: o.StreamInterceptors, StatsHandler: o.StatsHandler,
		Patient: o.Patient, Items: o.Items, NoAdmin: o.NoAdmin, Version: cmp.Or(o.Version, Version), Release: release,
		Listen: o.Listen, Dial: o.Dial, Resolve: o.Resolve,
	}
	if o.Setup != nil {
		opt.Setup = func(in *instance.Instance) error { return o.Setup((*Node)(in.Handle)) }
	}
	if o.Reloader != nil {
		opt.Reloader = adminReloader{o.Reloader}
	}
	return opt
}
