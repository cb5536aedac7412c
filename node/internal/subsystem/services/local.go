package services

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// WithSelf returns the network of a forward that also uses the node's own routes.
func (c providers) WithSelf() proxy.Network {
	c.includesSelf = true
	return c
}

// withOwnPlace returns places with the node itself in front, if the connection includes it and it matches.
//
// The node is one more target of the balancer, because a shortcut around the balancer could not fail over.
func (c providers) withOwnPlace(places []gossip.Place, matches func(gossip.Place) bool) []gossip.Place {
	if !c.includesSelf {
		return places
	}
	own, ok := c.services.Self.OwnPlace()
	if registered := c.services.Rules; len(registered) > 0 { // the loopback reaches routes and listeners, but no Go services
		own.Serves = lists.Filter(own.Serves, func(name string) bool { return registered[name] == nil })
		own.Offers = lists.Filter(own.Offers, func(o view.Offer) bool { return registered[o.Name] == nil })
	}
	if !ok || !matches(own) {
		return places
	}
	return slices.Concat([]gossip.Place{own}, places)
}

// Loopback returns the dialer for a provider that is the node itself, and nil for a peer.
func (c providers) Loopback(provider pki.ID) attempt.Loopback {
	if provider != c.services.Self.ID() {
		return nil
	}
	return c.services
}

// DialLoopback implements [attempt.Loopback].
func (s *Services) DialLoopback(ctx context.Context) (net.Conn, error) {
	return s.Routes.DialLoopback(ctx, s.Self.AsCaller)
}

// A loopbackLease stands for the connection of a balancer to the node itself, which takes no slot in the pool.
type loopbackLease struct{}

func (loopbackLease) Begin()                  {}
func (loopbackLease) End(error, bool)         {}
func (loopbackLease) Note(connectivity.State) {}
func (loopbackLease) Return()                 {}

// CheckMembership returns an error if the node knows that it is no longer a member. It does not block while the node is one.
func (c providers) CheckMembership(ctx context.Context) error {
	s := c.services
	if s.Self.Member() == nil || !s.Self.AsCaller().ID.IsZero() {
		return nil
	}
	return s.lostMembership(ctx)
}

// FindMember returns the server-mode member that has a name or ID prefix, and the connection for a proxy's tunnels to it.
// If only members outside the list match, it returns one of them without a connection.
func (c providers) FindMember(ctx context.Context, text string, list config.AllowList) (*view.Contact, grpc.ClientConnInterface, error) {
	s := c.services
	s.awaitStart()
	check := allow.Of(list).Check
	allowed := func(m *view.Contact) bool { return check(s.Self.Identify(m.ID, m.Chain)) == nil }
	member, err := s.ResolveAmong(ctx, text, allowed)
	if err != nil || !allowed(member) {
		return member, nil, err
	}
	if member.ID == s.Self.ID() {
		conn, err := s.Routes.Loopback(s.Self.AsCaller)
		return member, conn, err
	}
	conn := s.channel(member.ID, view.Paths(member.Addresses, member.Relays), s.callerOf(proxy.ForTunnels) == patience.Patient)
	// A direct client would connect at once to a member that has restarted, so skip gRPC's backoff. The tunnel reports a
	// failure.
	conn.Reconnect(ctx, time.Now())
	return member, conn, nil
}
