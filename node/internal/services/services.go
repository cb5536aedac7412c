// Package services ties a node's gRPC and TCP services together: the program's own services, routes
// to local backends, forwards to other members, and their allow lists. It decides what the member
// record advertises, including the health of backends, and gives callers the members to choose from.
//
// It must not carry calls, which packages proxy and upstream do, or check an allow list for a call,
// which package inflight does. It must not import another subsystem.
package services

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Config lists what Services needs.
type Config struct {
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Settings func() *config.Config
	Dir      string // the data directory
	Handover *sockets.Handover

	// These come from the node's Options.
	Registered *transport.Collector
	Allow      map[string]config.AllowList // must have passed CheckLists
	Standalone bool
	Patient    bool
	Listen     func(network, address string) (net.Listener, error)

	// DialBackend connects to host:port, and ResolveBackend returns the addresses that it would try.
	DialBackend    transport.Dialer
	ResolveBackend proxy.Resolver

	// Listeners is [sockets.TCPPresence], or nil if DialBackend may use another network than this host's.
	Listeners func([]netip.AddrPort) (sockets.Presence, netip.AddrPort)

	// Advertise updates the node's member record.
	Advertise core.Operation

	// ListsChanged is called when the allow list of a registered service changes. It must not block.
	ListsChanged func()

	// EnableRoutes makes the gossip port of a server-mode member carry routes. It runs in the event loop.
	EnableRoutes func(transport.Routes)

	// Resolve returns the ID of the server-mode member, possibly this node, that has a name or ID prefix.
	// AddressesOf returns the latest paths to a peer.
	Resolve     func(ctx context.Context, peer string) (pki.ID, error)
	AddressesOf func(context.Context, pki.ID) []string

	// ResolveAmong is like Resolve, but considers the members that are not allowed only if no other matches.
	ResolveAmong func(ctx context.Context, peer string, allowed func(pki.ID, pki.Chain) bool) (*view.MemberRecord, error)

	// Maintain keeps members that match l in the view until ctx is done. It calls ready once it has
	// found one or given up for now.
	Maintain func(ctx context.Context, l wire.Lookup, ready func())

	// Widen makes Maintain keep more members for a while. It must not block.
	Widen func(wire.Lookup)

	// Replace searches for another member that matches l, and returns when the search has ended.
	Replace func(ctx context.Context, l wire.Lookup)

	// Partial reports whether Maintain has found the network to be larger than the view. It must not block.
	Partial func() bool

	// Census collects the admissions of the whole network, and makes this node known to every member. Every node
	// reports the members that share an address with one of rivalsOf.
	Census func(ctx context.Context, rivalsOf []pki.ID) lookup.Admissions
}

// Services holds what a node provides to members and calls on behalf of local programs.
type Services struct {
	Config
	Calls    *inflight.Tracker
	Limits   transport.Limits
	Rules    map[string]*inflight.Rule           // of the registered services; changes only during Setup, under mu
	Probes   map[string]*inflight.ReadinessProbe // of the registered services that a health server can withdraw; set by EndSetup
	Routes   *proxy.Routes
	Forwards *proxy.Forwards

	members *memberWatch

	balancers sync.Map     // a set of *tracked
	memory    atomic.Int64 // for calls; see SetMemory

	mu    sync.Mutex
	lists map[string]config.AllowList // of the registered services and the listeners

	watchMu sync.Mutex
	watches map[watchKey]*watch

	// Used only within Life.BeforeRun.
	setupEnded bool
	invalid    []error // of the services that Setup has registered

	// Owned by the event loop.
	listeners map[string]*proxy.Listener
	unhealthy healthFlags // as in the member record
	changedAt time.Time   // of unhealthy
	recheck   *time.Timer
}

// New prepares the services of a node. It leaves no goroutines running.
func New(cfg Config) *Services {
	s := &Services{Config: cfg, Rules: map[string]*inflight.Rule{}}
	limits := cfg.Settings().Proxy.WithDefaults()
	s.lists = map[string]config.AllowList{}
	s.listeners = map[string]*proxy.Listener{}
	s.watches = map[watchKey]*watch{}
	s.unhealthy = healthFlags{}
	s.members = newMemberWatch(s)
	s.Limits = transport.Limits{MaxMessage: int32(limits.MaxMessage), Window: int32(limits.Window)} //nolint:gosec // validated

	if err := grpcx.CheckVersion(); err != nil {
		s.Log.Warn("unsupported version of grpc-go; upgrade g2g, or build with the version in its go.mod", "error", err)
	}

	budget := grpcx.NewBudget(memoryFor(limits, s.Standalone, containerMemory()))
	s.Calls = inflight.NewTracker(inflight.Config{
		Budget: budget, Window: int64(budget.Initial(s.Limits.Window)), MaxMessage: int64(limits.MaxMessage),
		OwnsHeap: s.Standalone, Trail: s.Events.Trail, Log: s.Log, NameOf: s.NameOf,
		CatchingUp: s.Self.CatchingUp, AwaitRecords: s.Self.AwaitRecordsForCall,
		Identify: s.Self.Identify, ChainOf: s.Self.ChainOf, Learn: s.Self.LearnGrants, Denied: s.reportDenial, Shed: s.reportOverload,
	})
	s.SetMemory(limits)

	for _, name := range s.Registered.Names() {
		s.addRule(name)
	}

	spools := proxy.NewSpoolDir(s.Dir, s.Log)
	s.Routes = proxy.NewRoutes(proxy.RoutesConfig{
		Dial: s.dialBackend, Resolve: s.ResolveBackend, Listeners: s.findListener,
		Calls: s.Calls, MaxMessage: int(limits.MaxMessage), Log: s.Log, Changed: s.reportBackend, Spools: spools,
	})
	s.Forwards = proxy.NewForwards(proxy.ForwardsConfig{
		Listen: s.listen, Network: network{s}, Peers: s.peers, Calls: s.Calls, MaxMessage: int(limits.MaxMessage), Log: s.Log,
		RolesCommand: s.RolesCommand, Routes: s.Routes, Handover: s.Handover, ProviderRestarts: s.providerRestarts, Spools: spools,
	})
	return s
}

// CheckRoutes returns an error if a route has one of the names of the program's own services, or if there are too
// many routes and services together.
func CheckRoutes(routes []config.Rule, names []string) error {
	var errs []error
	for _, r := range routes {
		if slices.Contains(names, r.Service) {
			errs = append(errs, fmt.Errorf("route %q: the program already serves it, as a gRPC service or through Node.Listen", r.Service))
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

// Recheck ends the calls, and then the connections, that the allow lists no longer accept.
func (s *Services) Recheck() {
	s.Calls.Recheck()
	s.endPausedOfNonMembers()
	s.Routes.RecheckLoopback()
	if m := s.Self.Member(); m != nil {
		m.Registry.CloseDisallowed()
	}
}

// reportDenial emits an event about a caller or provider that an allow list has denied.
func (s *Services) reportDenial(side inflight.Side, service string, peer pki.ID) {
	event := gossip.Event{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: peer}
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
	s.ForwardsChanged()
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
