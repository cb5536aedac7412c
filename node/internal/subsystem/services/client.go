package services

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/membership"
	"github.com/g2g-net/g2g/node/internal/nodeerr"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// providers implements [client.Node] and [proxy.Network].
type providers struct {
	services *Services
	forward  *proxy.Selection // restricts the providers; nil for a program's connection without an allow list
	peer     pki.ID           // if set, the connection is to this peer, whatever it serves
	list     config.AllowList // of a program's connection
	caller   patience.Caller

	includesSelf bool // the node's own routes count as providers
}

// Order returns the virtual query order, after the node itself if the connection includes it.
func (c providers) Order() []gossip.Place {
	return c.withOwnPlace(c.services.Self.Order(), func(gossip.Place) bool { return true })
}

// OrderReplaced returns a channel that is closed when the query order next changes.
func (c providers) OrderReplaced() <-chan struct{} { return c.services.Self.OrderReplaced() }

// Serving returns the providers that the connection may use.
func (c providers) Serving(service string) []gossip.Place {
	places := c.withOwnPlace(c.services.Self.Serving(service), func(own gossip.Place) bool {
		name, _, _ := strings.Cut(service, "?")
		if !slices.Contains(own.Serves, name) { // spares most nodes the parsing
			return false
		}
		selector, err := pki.ParseSelector(service)
		return err == nil && membership.Serves(own, selector)
	})
	if !c.peer.IsZero() {
		places = c.Order()
	}
	if c.forward == nil {
		return places
	}
	return slices.DeleteFunc(slices.Clone(places), func(p gossip.Place) bool { return !c.forward.Keep(p) })
}

// Unhealthy returns the peers that the connection could use if their backends were healthy.
func (c providers) Unhealthy(service string) []gossip.Place {
	selector, _ := pki.ParseSelector(service) // the resolver has validated it
	withdrawn := func(o view.Offer) bool { return o.Name == selector.Service && o.Has(view.OfferUnhealthy) }
	return slices.DeleteFunc(slices.Clone(c.Order()), func(p gossip.Place) bool {
		if !c.peer.IsZero() || !slices.ContainsFunc(p.Offers, withdrawn) || !pki.HasTags(p.Tags, selector.Tags) {
			return true
		}
		return c.forward != nil && !c.forward.Keep(p)
	})
}

// WhyNone explains why a program's connection has no provider, if the cause is its named peer or its allow list.
// Otherwise, it returns nil.
func (c providers) WhyNone(service string) error {
	accepts := allow.Of(c.list).Accepts()
	switch {
	case !c.peer.IsZero():
		return fmt.Errorf("node %s is not available, or is not in the allow list%s", c.peer, accepts)
	case c.list.IsSet() && len(c.services.Self.Serving(service)) > 0:
		return fmt.Errorf("no available provider of %s is in the allow list%s", service, accepts)
	}
	return nil
}

// awaitStart waits while the node is starting, because the port of a forward opens before the node has loaded its
// membership.
func (s *Services) awaitStart() {
	select {
	case <-s.Life.Ready:
	case <-s.Life.Stopping:
	}
}

// Connect returns the connection of a forward.
func (c providers) Connect(s proxy.Selection) (*grpc.ClientConn, error) {
	c.services.awaitStart()
	c.forward = &s
	c.caller = c.services.callerOf(s.Use)
	options, err := c.services.dialOptions(c)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient(s.Target, append(options, grpc.WithDefaultServiceConfig(client.ServiceConfig))...)
}

// Credentials returns the header in which the node presents its grants.
func (c providers) Credentials() (key string, value []byte) {
	return inflight.Grants, c.services.Self.OwnGrants()
}

// Stopped returns a channel that is closed when the event loop has ended.
func (c providers) Stopped() <-chan struct{} { return c.services.Life.Stopped }

// Settled returns a channel that is closed once a new member has had time to hear of providers.
func (c providers) Settled() <-chan struct{} { return c.services.Life.Settled }

// Lend leases a slot in the connection pool.
func (c providers) Lend(peer pki.ID, addresses []string, reconnect func()) (client.Loan, error) {
	m, err := c.services.Self.Require()
	if err != nil {
		return nil, err
	}
	if peer == c.services.Self.ID() {
		return loopbackLease{}, nil
	}
	lease, err := m.Pool.Lend(peer, addresses, reconnect)
	if err != nil {
		return nil, err // a nil pointer would make a non-nil interface
	}
	return lease, nil
}

// DialOptions returns the options for a program's connection to the providers of a service that list
// allows. If peer is set, the connection is to that peer alone.
func (s *Services) DialOptions(service pki.Selector, peer pki.ID, list config.AllowList) ([]grpc.DialOption, error) {
	c := providers{services: s, peer: peer, list: list, caller: s.programCaller()}
	if check := allow.Of(list).Check; list.IsSet() || !peer.IsZero() {
		c.forward = &proxy.Selection{Find: proxy.Searches(service, list), Allow: check, Keep: func(p gossip.Place) bool {
			return (peer.IsZero() || p.ID == peer) && check(s.Calls.Provider(p.ID)) == nil
		}}
	}
	if !peer.IsZero() {
		c.forward.Find = []proxy.Search{{Peer: peer}}
	}
	options, err := s.dialOptions(c)
	if err != nil {
		return nil, err
	}
	options = append(options, s.holdCalls(len(list.Roles()) > 0)...)
	options = append(options, grpc.WithChainUnaryInterceptor(prefixUnary), grpc.WithChainStreamInterceptor(prefixStream))
	return append(options, attempt.Failover(func(string) int { return 0 })...), nil // the balancer says whether another provider is left
}

// holdCalls returns the options that make a program's calls wait while the node catches up, as those of
// a forward do.
func (s *Services) holdCalls(needsRoles bool) []grpc.DialOption {
	hold := func(ctx context.Context) error {
		err := s.Self.AwaitRecords(ctx, needsRoles)
		if errors.Is(err, nodeerr.ErrStopped) {
			return status.Error(codes.Unavailable, err.Error())
		}
		return status.FromContextError(err).Err()
	}
	unary := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if err := hold(ctx); err != nil {
			return err
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if err := hold(ctx); err != nil {
			return nil, err
		}
		return open(ctx, desc, cc, method, opts...)
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

// dialOptions returns the options for a connection to the given providers.
func (s *Services) dialOptions(c providers) ([]grpc.DialOption, error) {
	m, err := s.Self.Require()
	if err != nil {
		return nil, err
	}
	var check func(pki.Chain) error
	if c.forward != nil && c.forward.Allow != nil {
		check = func(chain pki.Chain) error {
			if c.forward.Allow(s.Self.Identify(chain.Subject().ID(), chain)) != nil {
				return errors.New("the allow list does not accept the admission chain in its certificate")
			}
			return nil
		}
	}
	options := m.Pool.ServiceOptions(check)
	if c.caller != patience.Impatient {
		options = append(options, m.Pool.PatientOptions()...)
	}
	return append(options, grpc.WithResolvers(client.NewBuilder(c))), nil
}
