package services

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/encoding"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/view"
)

// Every change of a backend's health costs the whole network a member record, so changes are spaced
// out. A recovery waits less, because callers cannot reach the backend until they learn of it.
const (
	withdrawEvery = 10 * time.Second
	restoreEvery  = time.Second
)

// healthFlags has OfferUnhealthy or OfferDown for each route or registered service that is unhealthy.
type healthFlags map[string]view.OfferFlags

// Offers returns the services that the node advertises with the given routes, sorted by name.
func (s *Services) Offers(routes []config.Rule) []view.Offer {
	routes = slices.Clip(routes)
	for service := range s.listeners {
		routes = append(routes, config.Rule{Service: service, Protocol: config.ProtocolTCP})
	}
	return OffersOf(s.Registered.Names(), routes, s.unhealthy)
}

// OffersOf is like [Services.Offers] for a node with the given registered services.
func OffersOf(registered []string, routes []config.Rule, unhealthy healthFlags) (offers []view.Offer) {
	var gzip view.OfferFlags
	if encoding.GetCompressor("gzip") != nil {
		gzip = view.OfferGzip
	}

	for _, name := range registered {
		// A probe does not add OfferChecked, which would make callers send a header that only routes use.
		offers = append(offers, view.Offer{Name: name, Flags: gzip | unhealthy[name]})
	}

	for _, r := range routes {
		o := view.Offer{Name: r.Service, Flags: gzip | view.OfferChecked}
		switch {
		case r.TCP():
			o.Flags = view.OfferTCP
		case r.NoHealthCheck:
			o.Flags = gzip
		}
		if r.Protocol == config.ProtocolGRPCApp {
			o.Flags |= view.OfferApplication | view.OfferTCP
		}
		if r.Balance == config.BalanceConnection {
			o.Flags |= view.OfferConnections
		}
		if r.Drain {
			o.Flags |= view.OfferUnhealthy
		} else {
			o.Flags |= unhealthy[r.Service]
		}
		offers = append(offers, o)
	}

	slices.SortFunc(offers, func(a, b view.Offer) int { return strings.Compare(a.Name, b.Name) })
	return offers
}

// AdvertiseHealth updates the member record with the health of the backends and the registered services, now or
// as soon as the last update is old enough. It runs in the event loop, or before the node runs.
func (s *Services) AdvertiseHealth(now time.Time, machine *gossip.Machine) {
	unhealthy := s.notServing()
	for _, r := range s.Routes.Status() {
		switch {
		case r.Withdrawn:
			unhealthy[r.Service] = view.OfferUnhealthy
		case r.Health == proxy.Unhealthy:
			unhealthy[r.Service] = view.OfferDown
		}

		// A draining route is advertised as unhealthy anyway, so its changes cost no member record and need not wait. Its
		// backend's state is then advertised by the reload that undoes the drain.
		if r.Drain && unhealthy[r.Service] != 0 {
			s.unhealthy[r.Service] = unhealthy[r.Service]
		} else if r.Drain {
			delete(s.unhealthy, r.Service)
		}
	}

	if machine == nil { // the node is not a member yet, and its first record will have the change
		s.unhealthy = unhealthy
		return
	}
	if s.Life.StopRequested.Reached() || maps.Equal(unhealthy, s.unhealthy) {
		return
	}

	due := s.changedAt.Add(withdrawEvery)
	for service, flags := range s.unhealthy {
		if unhealthy[service] != flags {
			due = s.changedAt.Add(restoreEvery)
		}
	}

	if !now.Before(due) {
		before := s.unhealthy
		s.unhealthy, s.changedAt = unhealthy, now
		err := s.Advertise(now, machine)
		if err == nil {
			return
		}
		s.Log.Warn("failed to advertise the health of backends", "error", err)
		s.unhealthy = before
		due = now.Add(withdrawEvery)
	}

	if s.recheck != nil {
		s.recheck.Stop()
	}
	// The change is too early, or could not be advertised. Try again when it is due.
	s.recheck = time.AfterFunc(due.Sub(now), func() { s.Loop.Post(s.AdvertiseHealth) })
}

// reportBackend emits an event about a change in a backend's health, and has the change advertised.
func (s *Services) reportBackend(r proxy.RouteStatus) {
	event := gossip.Event{Kind: gossip.KindBackend, Severity: gossip.Info, Detail: "the backend of " + r.Service + " has recovered"}
	if r.Health == proxy.Unhealthy {
		event.Severity, event.Detail = gossip.Warning, fmt.Sprintf("the backend of %s is unhealthy: %s", r.Service, r.Error)
	}
	if r.Drain { // the backend may have been stopped on purpose
		event.Severity = gossip.Info
	}
	s.Events.Emit(event, "service", r.Service, "backend", r.Address)
	s.Loop.Post(s.AdvertiseHealth)
}
