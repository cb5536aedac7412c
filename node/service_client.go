package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// carrier is the node as packages client and proxy see it.
type carrier struct {
	*Node
	forward *proxy.Selection // restricts the providers; nil for a program's connection
}

// Serving returns the providers that the connection may use.
func (c carrier) Serving(service string) []Place {
	places := c.Node.Serving(service)
	if c.forward == nil {
		return places
	}
	return slices.DeleteFunc(slices.Clone(places), func(p Place) bool { return !c.forward.Keep(p) })
}

// EvictedID implements [proxy.Network].
func (c carrier) EvictedID(id pki.ID) bool { return c.evictedID(id, pki.Chain{}) }

// Connect returns the connection of a forward.
func (c carrier) Connect(s proxy.Selection) (*grpc.ClientConn, error) {
	options, err := c.serviceOptions(&s)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient(s.Target, append(options, grpc.WithDefaultServiceConfig(client.ServiceConfig))...)
}

// Stopped is closed when the loop has ended.
func (c carrier) Stopped() <-chan struct{} { return c.life.stopped }

// Settled is closed when the node has been a member for settleTime.
func (c carrier) Settled() <-chan struct{} { return c.life.settled }

// Discover keeps providers of the service in the view until ctx is done. It calls ready once it has
// found one or given up for now.
func (c carrier) Discover(ctx context.Context, service string, ready func()) {
	selector, err := pki.ParseSelector(service)
	if err != nil {
		ready() // the resolver has validated it
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer c.life.whenStopped(cancel)()
	searches := []proxy.Search{{Service: selector}}
	if c.forward != nil {
		searches = c.forward.Find
	}
	var running, first sync.WaitGroup
	for _, s := range searches {
		l := wire.Lookup{Service: s.Service.Service, Tags: pki.TagList(s.Service.Tags)}
		if !s.Peer.IsZero() {
			l.Peer = s.Peer.String()
		}
		first.Add(1)
		done := sync.OnceFunc(first.Done)
		running.Go(func() {
			defer done()
			c.finder.Maintain(ctx, l, c.OrderReplaced, done)
		})
	}
	first.Wait()
	ready()
	running.Wait()
}

// Lend gives a place in the client set.
func (c carrier) Lend(peer pki.ID, addresses []string, anew func()) (client.Loan, error) {
	m, err := c.membership()
	if err != nil {
		return nil, err
	}
	loan, err := m.pool.Lend(peer, addresses, anew)
	if err != nil {
		return nil, err // a nil *Loan would be no nil Loan
	}
	return loan, nil
}

// NewClient returns a load-balanced connection to the peers that serve a gRPC service. The target
// has the form "g2g:///pkg.Service". The caller must close the connection.
//
// Calls are spread over a few nearby peers and fail over to more distant ones. With
// "g2g:///pkg.Service?pick=order", each call goes to the first available peer in the query order
// instead. Calls never go to this node itself. See package [client] for details.
//
// Connections to peers are opened on demand and belong to the node's connection pool. A connection
// that is no longer needed is closed after a minute without calls. If no reachable peer serves the
// service, calls fail immediately with code Unavailable unless they use [grpc.WaitForReady].
//
// In a network larger than the view, the connection also looks up providers that this node does not
// list. Its first calls wait for that search.
//
// The node applies its own dial options after the caller's, so the node's take precedence. A custom
// service config, for example one with a retry policy, should select [client.Policy] as its load
// balancer.
func (n *Node) NewClient(target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	if _, err := client.ServiceOf(target); err != nil {
		return nil, fmt.Errorf("new client: %w", err)
	}
	own, err := n.DialOptions()
	if err != nil {
		return nil, fmt.Errorf("new client %q: %w", target, err)
	}
	first := grpc.WithDefaultServiceConfig(client.ServiceConfig)
	return grpc.NewClient(target, append(append([]grpc.DialOption{first}, options...), own...)...)
}

// DialOptions returns the options that a program needs in order to call [grpc.NewClient] directly
// instead of using [Node.NewClient]. Use them with a target of the form "g2g:///pkg.Service" and a
// service config that selects [client.Policy], such as [client.ServiceConfig].
func (n *Node) DialOptions() ([]grpc.DialOption, error) {
	options, err := n.serviceOptions(nil)
	if err != nil {
		return nil, err
	}
	return append(options, proxy.Again(n.providers)...), nil
}

// providers returns how many peers serve a target.
func (n *Node) providers(target string) int {
	service, _ := client.ServiceOf(target)
	return len(n.Serving(service))
}

// serviceOptions are what a connection to the peers that serve a service needs.
func (n *Node) serviceOptions(forward *proxy.Selection) ([]grpc.DialOption, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	return append(m.pool.ServiceOptions(), grpc.WithResolvers(client.NewBuilder(carrier{n, forward}))), nil
}
