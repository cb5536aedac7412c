package services

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// providers implements [client.Node] and [proxy.Network].
type providers struct {
	services *Services
	forward  *proxy.Selection // restricts the providers; nil for a program's connection
}

// Order returns the virtual query order.
func (c providers) Order() []gossip.Place { return c.services.Self.Order() }

// OrderReplaced returns a channel that is closed when the query order next changes.
func (c providers) OrderReplaced() <-chan struct{} { return c.services.Self.OrderReplaced() }

// Serving returns the providers that the connection may use.
func (c providers) Serving(service string) []gossip.Place {
	places := c.services.Self.Serving(service)
	if c.forward == nil {
		return places
	}
	return slices.DeleteFunc(slices.Clone(places), func(p gossip.Place) bool { return !c.forward.Keep(p) })
}

// EvictedID implements [proxy.Network].
func (c providers) EvictedID(id pki.ID) bool { return c.services.Calls.Provider(id).EvictedAt != 0 }

// Connect returns the connection of a forward.
func (c providers) Connect(s proxy.Selection) (*grpc.ClientConn, error) {
	options, err := c.services.dialOptions(&s)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient(s.Target, append(options, grpc.WithDefaultServiceConfig(client.ServiceConfig))...)
}

// Stopped returns a channel that is closed when the event loop has ended.
func (c providers) Stopped() <-chan struct{} { return c.services.Life.Stopped }

// Settled returns a channel that is closed once a new member has had time to hear of providers.
func (c providers) Settled() <-chan struct{} { return c.services.Life.Settled }

// Discover keeps providers of the service in the view until ctx is done. It calls ready once it has
// found one or given up for now.
func (c providers) Discover(ctx context.Context, service string, ready func()) {
	selector, err := pki.ParseSelector(service)
	if err != nil {
		ready() // the resolver has validated it
		return
	}
	ctx, cancel := c.services.Life.Bind(ctx)
	defer cancel()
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
			c.services.Maintain(ctx, l, done)
		})
	}
	first.Wait()
	ready()
	running.Wait()
}

// Lend leases a slot in the connection pool.
func (c providers) Lend(peer pki.ID, addresses []string, reconnect func()) (client.Loan, error) {
	m, err := c.services.Self.Require()
	if err != nil {
		return nil, err
	}
	lease, err := m.Pool.Lend(peer, addresses, reconnect)
	if err != nil {
		return nil, err // a nil pointer would make a non-nil interface
	}
	return lease, nil
}

// DialOptions returns the options for a program's connection to the providers of a service.
func (s *Services) DialOptions() ([]grpc.DialOption, error) {
	options, err := s.dialOptions(nil)
	if err != nil {
		return nil, err
	}
	return append(options, proxy.Again(s.countProviders)...), nil
}

// countProviders returns how many peers serve a target.
func (s *Services) countProviders(target string) int {
	service, _ := client.ServiceOf(target)
	return len(s.Self.Serving(service))
}

// dialOptions returns the options for a forward's connection, or a program's if forward is nil.
func (s *Services) dialOptions(forward *proxy.Selection) ([]grpc.DialOption, error) {
	m, err := s.Self.Require()
	if err != nil {
		return nil, err
	}
	return append(m.Pool.ServiceOptions(), grpc.WithResolvers(client.NewBuilder(providers{s, forward}))), nil
}
