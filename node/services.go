package node

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// An AllowList names the members that may use a service. Create one with [Allow]. The zero value
// is not a list, and every method that takes one returns [ErrInvalid] for it. It is an alias for [config.AllowList].
type AllowList = config.AllowList

// Allow returns a list of node IDs, of roles in the form role:NAME, or of "*" for every member. With
// no entries, it allows no one.
func Allow(entries ...string) AllowList { return config.Allow(entries...) }

// RegisterService makes the node a [grpc.ServiceRegistrar] during Options.Setup, for a server that needs the node:
//
//	opt.Setup = func(n *node.Node) error {
//		pb.RegisterShardServer(n, newShard(n))
//		return nil
//	}
//
// The rules of Options.Services apply: [Start] fails if the service is invalid or has no allow list. The list comes from
// Options.Allow, or from [Node.SetAllow] later in Setup. RegisterService panics once Setup has returned.
func (n *Node) RegisterService(desc *grpc.ServiceDesc, impl any) {
	n.instance().Services.Register(desc, impl)
}

// SetAllow replaces the allow list of a registered service or of a listener, and ends the calls
// and connections that the new list does not allow. It returns [ErrInvalid] if the service or the list is invalid.
// To change the allow list of a route or forward, use [Node.Reload].
func (n *Node) SetAllow(service string, allow AllowList) error {
	return n.instance().Services.SetAllow(service, allow)
}

// NewClientAllowing returns a load-balanced connection to the peers that serve a gRPC service and that
// the list allows, for example Allow("role:db"). Other members that claim the service receive nothing.
// The target has the form "g2g:///pkg.Service". The caller must close the connection.
//
// The target "g2g:///grpc-app/NAME" reaches every service of the application whose routes have that
// name. A service config then names its services in the form "NAME/pkg.Service".
//
// Calls are spread over a few nearby peers and fail over to more distant ones. With
// "g2g:///pkg.Service?pick=order", each call goes to the first available peer in the query order
// instead. Calls never go to this node itself. To choose a member for each call, see [Node.Providers].
//
// A call fails over only if it is certain that the first peer did not process it. To retry idempotent methods in other
// cases too, configure a gRPC retry policy. Retries go to a different peer.
//
// Connections to peers are opened on demand and belong to the node's connection pool. A connection
// that is no longer needed is closed after a minute without calls. If no allowed provider is
// reachable, calls fail immediately with code Unavailable unless they use [grpc.WaitForReady].
// With Options.Patient, they first wait for a provider that has just fallen silent. A call also fails
// with that code if its provider loses the role that allowed it.
//
// In a network larger than the view, the connection also looks up providers that this node does not
// list. Its first calls wait for that search.
//
// The node applies its own dial options after the caller's, so the node's take precedence. A custom
// service config, for example one with a retry policy, should select "g2g_query_order" as its
// load balancer.
func (n *Node) NewClientAllowing(target string, allow AllowList, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	if _, err := upstream.ParseTarget(target); err != nil {
		return nil, fmt.Errorf("new client: %w", err)
	}

	options, err := n.DialOptions(allow, options...)
	if err != nil {
		return nil, fmt.Errorf("new client %q: %w", target, err)
	}
	return grpc.NewClient(target, options...)
}

// DialOptions returns the options with which [grpc.NewClient] behaves like [Node.NewClientAllowing], for a
// library that creates its own connection. Pass your other options as own, and add none to the result,
// because their order matters.
func (n *Node) DialOptions(allow AllowList, own ...grpc.DialOption) ([]grpc.DialOption, error) {
	nodeOptions, err := n.instance().Services.DialOptions(allow)
	if err != nil {
		return nil, err
	}

	// Later options win, so the caller can replace the default service config, but not the node's own options.
	defaults := []grpc.DialOption{grpc.WithDefaultServiceConfig(upstream.ServiceConfig)}
	return slices.Concat(defaults, own, nodeOptions), nil
}
