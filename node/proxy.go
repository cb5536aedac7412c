package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/encoding"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Every change of a backend's health costs the whole network a member record, so changes are spaced
// out. A recovery waits less, because callers cannot reach the backend until they learn of it.
const (
	withdrawEvery = 10 * time.Second
	restoreEvery  = time.Second
)

// An AllowList names the members that may use a service. Create one with [Allow]; the zero value
// allows every member. It is an alias for [config.AllowList].
type AllowList = config.AllowList

// Allow returns a list of node IDs, or of "*" for every member. With no entries, it allows no one.
func Allow(entries ...string) AllowList { return config.Allow(entries...) }

// services holds what a node provides to members and calls on behalf of local programs.
type services struct {
	calls    *inflight.Tracker
	limits   transport.Limits
	rules    map[string]*inflight.Rule // of the Go services; fixed when the node is opened
	routes   *proxy.Routes
	forwards *proxy.Forwards

	// Owned by the event loop.
	withdrawn map[string]bool // routes that the member record lists as unhealthy
	changedAt time.Time       // of withdrawn
	recheck   *time.Timer
}

// openServices prepares the services of a node. It starts no goroutines.
func (n *Node) openServices(cfg config.Config) {
	s, limits := &n.services, cfg.Proxy.WithDefaults()
	s.limits = transport.Limits{MaxMessage: int32(limits.MaxMessage), Window: int32(limits.Window)} //nolint:gosec // validated
	s.calls = inflight.NewTracker(inflight.Config{
		Window: int64(limits.Window), MaxMessage: int64(limits.MaxMessage), OwnsHeap: n.opt.Standalone,
		EvictedID: n.evictedID, Denied: n.reportDenial, Shed: n.reportOverload,
	})
	s.calls.SetMemory(int64(limits.Memory))
	s.rules = map[string]*inflight.Rule{}
	for _, name := range n.programs.Names() {
		s.rules[name] = s.calls.NewRule(inflight.Server, name, n.opt.Allow[name].Matcher())
	}
	s.routes = proxy.NewRoutes(proxy.RoutesConfig{
		Dial: proxy.Dialer(n.opt.Dial), Calls: s.calls, MaxMessage: int(limits.MaxMessage), Log: n.log, Changed: n.reportBackend,
	})
	s.forwards = proxy.NewForwards(proxy.ForwardsConfig{
		Listen: n.opt.Listen, Network: carrier{Node: n}, Calls: s.calls, MaxMessage: int(limits.MaxMessage), Log: n.log,
	})
}

// checkRoutes reports routes that conflict with the program's own services.
func checkRoutes(routes []config.Passage, programs transport.Services) error {
	var errs []error
	names := programs.Names()
	for _, r := range routes {
		if slices.Contains(names, r.Service) {
			errs = append(errs, fmt.Errorf("route %q: the service is already registered in Options.Services", r.Service))
		}
	}
	if all := len(names) + len(routes); all > view.MaxServes {
		errs = append(errs, fmt.Errorf("too many gRPC services, including routes: %d (limit %d)", all, view.MaxServes))
	}
	return errors.Join(errs...)
}

// checkAllow rejects a list for a service that does not exist, since a typo would leave the intended
// service open.
func checkAllow(lists map[string]AllowList, programs transport.Services) error {
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		err := lists[name].Validate()
		if !slices.Contains(programs.Names(), name) {
			err = errors.New("the service is not registered in Options.Services")
		}
		if err != nil {
			return fmt.Errorf("allow list of %q: %w", name, also{err, ErrInvalid})
		}
	}
	return nil
}

// SetAllow replaces the allow list of a service in Options.Services, and ends the calls in flight
// that the new list does not allow. It returns [ErrInvalid] if the service or the list is invalid.
// To change the allow list of a route or forward, use [Node.Reload].
func (n *Node) SetAllow(service string, allow AllowList) error {
	if err := checkAllow(map[string]AllowList{service: allow}, n.programs); err != nil {
		return err
	}
	n.services.rules[service].SetAllow(allow.Matcher())
	return nil
}

// offers returns the services that the node advertises with the given routes, sorted by name.
func (n *Node) offers(routes []config.Passage) (offers []view.Offer) {
	var gzip view.OfferFlags
	if encoding.GetCompressor("gzip") != nil {
		gzip = view.OfferGzip
	}
	for _, name := range n.programs.Names() {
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
		if n.services.withdrawn[r.Service] {
			o.Flags |= view.OfferUnhealthy
		}
		offers = append(offers, o)
	}
	slices.SortFunc(offers, func(a, b view.Offer) int { return strings.Compare(a.Name, b.Name) })
	return offers
}

// advertiseHealth updates the member record with the health of the backends, now or as soon as the
// last update is old enough. It runs in the event loop.
func (n *Node) advertiseHealth(now time.Time, machine *gossip.Machine) {
	s, unhealthy := &n.services, map[string]bool{}
	for _, r := range s.routes.Status() {
		if r.Health == proxy.Unhealthy {
			unhealthy[r.Service] = true
		}
	}
	if machine == nil || n.life.asked() || maps.Equal(unhealthy, s.withdrawn) {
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
		err := n.configureMachine(now, machine, *n.cfg.Load())
		if err == nil {
			return
		}
		n.log.Warn("failed to advertise the health of backends", "error", err)
		s.withdrawn, due = before, now.Add(withdrawEvery)
	}
	if s.recheck != nil {
		s.recheck.Stop()
	}
	s.recheck = time.AfterFunc(due.Sub(now), func() { n.post(n.advertiseHealth) })
}

func (n *Node) reportBackend(r proxy.RouteStatus) {
	notice := gossip.Notice{Kind: gossip.KindBackend, Severity: gossip.Info, Detail: "the backend of " + r.Service + " has recovered"}
	if r.Health == proxy.Unhealthy {
		notice.Severity, notice.Detail = gossip.Warning, fmt.Sprintf("the backend of %s is unhealthy: %s", r.Service, r.Error)
	}
	n.events.tell(notice, "service", r.Service, "backend", r.Address)
	n.post(n.advertiseHealth)
}

func (n *Node) reportDenial(side inflight.Side, service string, peer pki.ID) {
	notice := gossip.Notice{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: peer}
	switch {
	case side == inflight.Server:
		notice.Detail = fmt.Sprintf("%s is not allowed to call %s", peer, service)
	case peer.IsZero():
		notice.Detail = "the forward for " + service + " allows no provider"
	default:
		notice.Detail = fmt.Sprintf("%s is not allowed to provide %s", peer, service)
	}
	for _, p := range n.Order() {
		if p.ID == peer {
			notice.Name = p.Name
		}
	}
	n.events.tell(notice, "service", service)
}

func (n *Node) reportOverload(calls, conns int) {
	n.events.tell(gossip.Notice{Kind: gossip.KindOverloaded, Severity: gossip.Warning, Detail: fmt.Sprintf(
		"ended %d calls and %d connections to stay within proxy.memory (%s)", calls, conns, n.cfg.Load().Proxy.WithDefaults().Memory)})
}

// openForwards opens the ports of all forwards, or none.
func (n *Node) openForwards() error {
	change, err := n.services.forwards.Prepare(n.cfg.Load().Forwards)
	if err == nil {
		change.Commit(0)
	}
	return err
}

// close ends the routes and forwards after the event loop has stopped.
func (s *services) close() {
	if s.recheck != nil {
		s.recheck.Stop()
	}
	s.forwards.Close()
	s.routes.Close()
}
