package services

import (
	"context"
	"net"

	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// onlyRoutes returns the node's own place without its Go services, because the loopback reaches only routes and listeners.
func (s *Services) onlyRoutes(own gossip.Place) gossip.Place {
	if len(s.Rules) > 0 {
		own.Offers = lists.Filter(own.Offers, func(o view.Offer) bool { return s.Rules[o.Name] == nil })
		own.Serves = view.Available(own.Offers)
	}
	return own
}

// Loopback returns the dialer for a provider that is the node itself, and nil for a peer.
func (n network) Loopback(provider pki.ID) inflight.OwnRoutes {
	if provider != n.services.Self.ID() {
		return nil
	}
	return n.services
}

// DialLoopback implements [inflight.OwnRoutes].
func (s *Services) DialLoopback(ctx context.Context) (net.Conn, error) {
	return s.Routes.DialLoopback(ctx, s.Self.AsCaller)
}

// A loopbackLease stands for the connection of a balancer to the node itself, which takes no slot in the pool.
type loopbackLease struct{}

func (loopbackLease) Begin()                  {}
func (loopbackLease) End(error, bool)         {}
func (loopbackLease) Note(connectivity.State) {}
func (loopbackLease) Return()                 {}

func (loopbackLease) KeepPaths(paths []string) []string { return paths }
