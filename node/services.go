package node

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/pki"
)

// An AllowList names the members that may use a service. Create one with [Allow]. The zero value
// is not a list, and every method that takes one returns [ErrInvalid] for it. It is an alias for [config.AllowList].
type AllowList = config.AllowList

// Allow returns a list of node IDs, of roles in the form role:NAME, or of "*" for every member. With
// no entries, it allows no one.
func Allow(entries ...string) AllowList { return config.Allow(entries...) }

// SetAllow replaces the allow list of a service in Options.Services or of a listener, and ends the calls
// and connections that the new list does not allow. It returns [ErrInvalid] if the service or the list is invalid.
// To change the allow list of a route or forward, use [Node.Reload].
func (n *Node) SetAllow(service string, allow AllowList) error {
	return n.services.SetAllow(service, allow)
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
// instead. Calls never go to this node itself. See package [client] for details.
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
// service config, for example one with a retry policy, should select [client.Policy] as its load
// balancer.
func (n *Node) NewClientAllowing(target string, allow AllowList, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return n.newClient(target, pki.ID{}, allow, options)
}

// DialAllowing is like [Node.Dial], but the peer gets calls only while it is available and the list
// allows it, as with [Node.NewClientAllowing]. Any member can claim a name, but not a role. The caller
// must close the connection.
func (n *Node) DialAllowing(ctx context.Context, peer string, allow AllowList) (*grpc.ClientConn, error) {
	if err := membership.CheckList(allow); err != nil {
		return nil, fmt.Errorf("dial %q: %w", peer, err)
	}

	id, err := n.resolveServer(ctx, peer)
	if err == nil && len(allow.Roles()) > 0 {
		err = n.self.AwaitRoles(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("dial %q: %w", peer, err)
	}
	return n.newClient(client.Scheme+":///peer", id, allow, nil)
}

// newClient returns a balanced connection to the providers of target that the allow list accepts. If peer is not zero, the
// connection calls only that member.
func (n *Node) newClient(target string, peer pki.ID, allow AllowList, own []grpc.DialOption) (*grpc.ClientConn, error) {
	if _, err := client.ServiceOf(target); err != nil {
		return nil, fmt.Errorf("new client: %w", err)
	}

	options, err := n.dialOptions(peer, allow, own)
	if err != nil {
		return nil, fmt.Errorf("new client %q: %w", target, err)
	}
	return grpc.NewClient(target, options...)
}

// DialOptions returns the options with which [grpc.NewClient] behaves like [Node.NewClientAllowing], for a
// library that creates its own connection. Pass your other options as own, and add none to the result,
// because their order matters.
func (n *Node) DialOptions(allow AllowList, own ...grpc.DialOption) ([]grpc.DialOption, error) {
	return n.dialOptions(pki.ID{}, allow, own)
}

func (n *Node) dialOptions(peer pki.ID, allow AllowList, own []grpc.DialOption) ([]grpc.DialOption, error) {
	nodeOptions, err := n.services.DialOptions(peer, allow)
	if err != nil {
		return nil, err
	}

	// Later options win, so the caller can replace the default service config, but not the node's own options.
	defaults := []grpc.DialOption{grpc.WithDefaultServiceConfig(client.ServiceConfig)}
	return slices.Concat(defaults, own, nodeOptions), nil
}
