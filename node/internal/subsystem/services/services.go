// Package services ties a node's gRPC and TCP services together: the program's own services, routes
// to local backends, forwards to other members, and their allow lists. It decides what the member
// record advertises, including the health of backends, and gives callers the members to choose from.
//
// It must not carry calls, which packages proxy and balancer do, or check an allow list for a call,
// which package inflight does. It must not import another subsystem.
package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/encoding"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/conn/flowctl"
	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/lifecycle"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// Every change of a backend's health costs the whole network a member record, so changes are spaced
// out. A recovery waits less, because callers cannot reach the backend until they learn of it.
const (
	withdrawEvery = 10 * time.Second
	restoreEvery  = time.Second
)

// Config lists what Services needs.
type Config struct {
	Loop     *driver.Loop
	Life     *lifecycle.Life
	Self     *membership.Self
	Events   *eventlog.Log
	Log      *slog.Logger
	Settings func() *config.Config
	Dir      string // the data directory
	Handover *handover.Set

	// These come from the node's Options.
	Registered transport.Services
	Allow      map[string]config.AllowList // from ListsOf
	Standalone bool
	Patient    bool
	Listen     func(network, address string) (net.Listener, error)
	Dial       transport.Dialer

	// Advertise updates the node's member record.
	Advertise driver.Operation

	// ListsChanged is called when the allow list of a registered service changes. It must not block.
	ListsChanged func()

	// EnableRoutes makes the gossip port of a server-mode member carry routes. It runs in the event loop.
	EnableRoutes func(transport.Routes)

	// Resolve returns the ID of the server-mode member, possibly this node, that has a name or ID prefix.
	// AddressesOf returns the latest paths to a peer.
	Resolve     func(ctx context.Context, peer string) (pki.ID, error)
	AddressesOf func(context.Context, pki.ID) []string

	// ResolveAmong is like Resolve, but considers the members that are not allowed only if no other matches.
	ResolveAmong func(ctx context.Context, peer string, allowed func(pki.ID, pki.Chain) bool) (*view.Contact, error)

	// Maintain keeps members that match l in the view until ctx is done. It calls ready once it has
	// found one or given up for now.
	Maintain func(ctx context.Context, l wire.Lookup, ready func())

	// Widen makes Maintain keep more members for a while. It must not block.
	Widen func(wire.Lookup)

	// Replace searches for another member that matches l, and returns when the search has ended.
	Replace func(ctx context.Context, l wire.Lookup)

	// Partial reports whether Maintain has found the network to be larger than the view. It must not block.
	Partial func() bool
}

// Services holds what a node provides to members and calls on behalf of local programs.
type Services struct {
	Config
	Calls    *inflight.Tracker
	Limits   transport.Limits
	Rules    map[string]*inflight.Rule // of the registered services; the keys never change
	Routes   *proxy.Routes
	Forwards *proxy.Forwards

	balancers sync.Map     // a set of *tracked
	confirmed sync.Map     // by service, the address of the backend that last passed ConfirmBackends
	memory    atomic.Int64 // for calls; see SetMemory

	mu    sync.Mutex
	lists map[string]config.AllowList // of the registered services and the listeners

	watchMu sync.Mutex
	watches map[watchKey]*watch

	// Owned by the event loop.
	listeners map[string]*proxy.Listener
	withdrawn map[string]bool // routes that the member record lists as unhealthy
	changedAt time.Time       // of withdrawn
	recheck   *time.Timer
}

// New prepares the services of a node. It leaves no goroutines running.
func New(cfg Config) *Services {
	s := &Services{Config: cfg, Rules: map[string]*inflight.Rule{}}
	limits := cfg.Settings().Proxy.WithDefaults()
	s.lists = maps.Collect(maps.All(cfg.Allow)) // a copy that is never nil
	s.listeners = map[string]*proxy.Listener{}
	s.watches = map[watchKey]*watch{}
	s.withdrawn = map[string]bool{}
	s.Limits = transport.Limits{MaxMessage: int32(limits.MaxMessage), Window: int32(limits.Window)} //nolint:gosec // validated

	if err := flowctl.Check(); err != nil {
		s.Log.Warn("unsupported version of grpc-go; upgrade g2g, or build with the version in its go.mod", "error", err)
	}

	budget := flowctl.NewBudget(memoryFor(limits, s.Standalone, containerMemory()))
	s.Calls = inflight.NewTracker(inflight.Config{
		Budget: budget, Window: int64(budget.Initial(s.Limits.Window)), MaxMessage: int64(limits.MaxMessage),
		OwnsHeap: s.Standalone, Trail: s.Events.Trail, Log: s.Log, NameOf: s.NameOf,
		CatchingUp: s.Self.CatchingUp, AwaitRecords: s.Self.AwaitRecordsFor,
		Identify: s.Self.Identify, ChainOf: s.Self.ChainOf, Learn: s.Self.LearnGrants, Denied: s.reportDenial, Shed: s.reportOverload,
	})
	s.SetMemory(limits)

	for _, name := range s.Registered.Names() {
		s.Rules[name] = s.Calls.NewRule(inflight.Server, name, allow.Of(s.Allow[name]))
	}

	s.Routes = proxy.NewRoutes(proxy.RoutesConfig{
		Dial: s.dialBackend, Calls: s.Calls, MaxMessage: int(limits.MaxMessage), Log: s.Log, Changed: s.reportBackend,
	})
	s.Forwards = proxy.NewForwards(proxy.ForwardsConfig{
		Listen: s.listen, Network: network{s}, Peers: s.peers, Calls: s.Calls, MaxMessage: int(limits.MaxMessage), Log: s.Log,
		RolesCommand: s.RolesCommand, Routes: s.Routes, Handover: s.Handover, ProviderRestarts: s.providerRestarts,
	})
	return s
}

// CheckRoutes returns an error if a route has one of the names of the program's own services, or if there are too
// many routes and services together.
func CheckRoutes(routes []config.Passage, names []string) error {
	var errs []error
	for _, r := range routes {
		if slices.Contains(names, r.Service) {
			errs = append(errs, fmt.Errorf("route %q: the program already serves it through Options.Services or Node.Listen", r.Service))
		}
	}
	if all := len(names) + len(routes); all > view.MaxServes {
		errs = append(errs, fmt.Errorf("too many services, including routes: %d (limit %d)", all, view.MaxServes))
	}
	return errors.Join(errs...)
}

// Own returns the names of the registered services and the listeners. It runs in the event loop.
func (s *Services) Own() []string {
	return slices.AppendSeq(s.Registered.Names(), maps.Keys(s.listeners))
}

// otherServices is the key of Options.Allow whose list covers the services without an entry.
const otherServices = "*"

// ListsOf returns the allow list of each registered service, given Options.Allow. It fails if a service has none.
// It also rejects a list for an unknown service, because a typo would give the intended one the list of "*".
func ListsOf(registered []string, given map[string]config.AllowList) (map[string]config.AllowList, error) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if name != otherServices && !slices.Contains(registered, name) {
			err := fmt.Errorf("allow list of %q: the service is not registered in Options.Services", name)
			return nil, nodeerr.Also(err, nodeerr.ErrInvalid)
		}
		if err := membership.CheckList(given[name]); err != nil {
			return nil, fmt.Errorf("allow list of %q: %w", name, err)
		}
	}

	lists := map[string]config.AllowList{}
	for _, name := range registered {
		lists[name] = cmp.Or(given[name], given[otherServices])
		if !lists[name].IsSet() {
			err := fmt.Errorf(`service %q has no allow list; add one to Options.Allow, under that name or "*"`, name)
			return nil, nodeerr.Also(err, nodeerr.ErrInvalid)
		}
	}
	return lists, nil
}

// SetAllow replaces the allow list of a registered service or a listener.
func (s *Services) SetAllow(service string, list config.AllowList) error {
	if err := membership.CheckList(list); err != nil {
		return fmt.Errorf("allow list of %q: %w", service, err)
	}
	if s.Rules[service] == nil {
		return s.setListenerAllow(proxy.ServiceName(service), list)
	}

	s.Rules[service].SetAllow(allow.Of(list))
	s.setList(service, list)
	return nil
}

// setList records the allow list of one of the program's services. The zero list removes the record.
func (s *Services) setList(service string, list config.AllowList) {
	s.mu.Lock()
	s.lists[service] = list
	if !list.IsSet() {
		delete(s.lists, service)
	}
	s.mu.Unlock()
	s.ListsChanged()
}

// allLists returns the allow lists of all routes, forwards, handlers and registered services.
func (s *Services) allLists() (lists []config.AllowList) {
	settings := s.Settings()
	for _, rule := range slices.Concat(settings.Routes, settings.Forwards) {
		lists = append(lists, rule.Allow)
	}
	for _, h := range settings.On {
		lists = append(lists, h.AllowList())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(lists, maps.Values(s.lists))
}

// Listed returns the IDs in all allow lists.
func (s *Services) Listed() (ids []pki.ID) {
	for _, list := range s.allLists() {
		named, _ := list.IDs()
		ids = append(ids, named...)
	}
	return ids
}

// AwaitsRoles reports whether an allow list names a role, and the node has not synchronized its grants yet.
func (s *Services) AwaitsRoles() bool {
	return !s.Self.RolesSynchronized() && slices.ContainsFunc(s.allLists(), func(l config.AllowList) bool { return len(l.Roles()) > 0 })
}

// Recheck ends the calls, and then the connections, that the allow lists no longer accept.
func (s *Services) Recheck() {
	s.Calls.Recheck()
	s.endPausedOfNonMembers()
	s.Routes.RecheckLoopback()
	if m := s.Self.Member(); m != nil {
		m.Registry.CloseDisallowed()
	}
}

// Offers returns the services that the node advertises with the given routes, sorted by name.
func (s *Services) Offers(routes []config.Passage) []view.Offer {
	routes = slices.Clip(routes)
	for service := range s.listeners {
		routes = append(routes, config.Passage{Service: service, Protocol: config.ProtocolTCP})
	}
	return OffersOf(s.Registered.Names(), routes, s.withdrawn)
}

// OffersOf is like [Services.Offers] for a node with the given registered services and unhealthy routes.
func OffersOf(registered []string, routes []config.Passage, unhealthy map[string]bool) (offers []view.Offer) {
	var gzip view.OfferFlags
	if encoding.GetCompressor("gzip") != nil {
		gzip = view.OfferGzip
	}

	for _, name := range registered {
		offers = append(offers, view.Offer{Name: name, Flags: gzip})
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
		if unhealthy[r.Service] || r.Drain {
			o.Flags |= view.OfferUnhealthy
		}
		offers = append(offers, o)
	}

	slices.SortFunc(offers, func(a, b view.Offer) int { return strings.Compare(a.Name, b.Name) })
	return offers
}

// AdvertiseHealth updates the member record with the health of the backends, now or as soon as the
// last update is old enough. It runs in the event loop.
func (s *Services) AdvertiseHealth(now time.Time, machine *gossip.Machine) {
	unhealthy := map[string]bool{}
	for _, r := range s.Routes.Status() {
		if r.Health == proxy.Unhealthy {
			unhealthy[r.Service] = true
		}
		// A draining route is advertised as unhealthy anyway, so its changes cost no member record and need not wait. Its
		// backend's state is then advertised by the reload that undoes the drain.
		if r.Drain && unhealthy[r.Service] {
			s.withdrawn[r.Service] = true
		} else if r.Drain {
			delete(s.withdrawn, r.Service)
		}
	}

	if machine == nil || s.Life.StopRequested.Reached() || maps.Equal(unhealthy, s.withdrawn) {
		return
	}

	due := s.changedAt.Add(withdrawEvery)
	for service := range s.withdrawn {
		if !unhealthy[service] {
			due = s.changedAt.Add(restoreEvery)
		}
	}

	if !now.Before(due) {
		before := s.withdrawn
		s.withdrawn, s.changedAt = unhealthy, now
		err := s.Advertise(now, machine)
		if err == nil {
			return
		}
		s.Log.Warn("failed to advertise the health of backends", "error", err)
		s.withdrawn = before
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
	event := gossip.Notice{Kind: gossip.KindBackend, Severity: gossip.Info, Detail: "the backend of " + r.Service + " has recovered"}
	if r.Health == proxy.Unhealthy {
		event.Severity, event.Detail = gossip.Warning, fmt.Sprintf("the backend of %s is unhealthy: %s", r.Service, r.Error)
	}
	if r.Drain { // the backend may have been stopped on purpose
		event.Severity = gossip.Info
	}
	s.Events.Emit(event, "service", r.Service, "backend", r.Address)
	s.Loop.Post(s.AdvertiseHealth)
}

// reportDenial emits an event about a caller or provider that an allow list has denied.
func (s *Services) reportDenial(side inflight.Side, service string, peer pki.ID) {
	event := gossip.Notice{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: peer}
	switch {
	case side == inflight.Server:
		event.Detail = fmt.Sprintf("%s is not allowed to call %s", peer, service)
	case peer.IsZero():
		event.Detail = "the forward for " + service + " allows no provider"
	default:
		event.Detail = fmt.Sprintf("%s is not allowed to provide %s", peer, service)
	}
	event.Name = s.NameOf(peer)
	s.Events.Emit(event, "service", service)
}

// NameOf returns the name of this node or of a peer that it has known, or "". It does not block.
func (s *Services) NameOf(id pki.ID) string {
	if id == s.Self.ID() {
		return s.Settings().Name
	}
	for _, p := range s.Self.Order() {
		if p.ID == id {
			return p.Name
		}
	}
	return s.Events.Trail.NameOf(id) // clients are not in the query order
}

// OpenForwards opens the ports of all forwards, or none. It serves them only once start has succeeded, because the
// connections that have waited during a restart arrive at once, and need the node's membership.
func (s *Services) OpenForwards(start func() error) error {
	change, err := s.Forwards.Prepare(s.Settings().Forwards)
	if err != nil {
		return err
	}
	if err := start(); err != nil {
		change.Cancel()
		return err
	}
	change.Commit(0)
	s.Forwards.InheritClients()
	return nil
}

// Close ends the routes and forwards after the event loop has stopped.
func (s *Services) Close() {
	if s.recheck != nil {
		s.recheck.Stop()
	}
	s.Forwards.Close()
	s.Routes.Close()
}
