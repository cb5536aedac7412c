package client

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// errStopped is a status, so that it also ends calls that wait for a connection.
var errStopped = status.Error(codes.Unavailable, "the node is stopped")

// NewBuilder returns a gRPC resolver builder that resolves g2g:/// targets to the peers of n.
func NewBuilder(n Node) resolver.Builder { return builder{n} }

// ServiceOf returns the gRPC service name in target, including any tag filter. It returns an error
// if the target is malformed.
func ServiceOf(target string) (string, error) {
	service, _, err := parse(target)
	return service, err
}

// parse splits a target into the service, including its tag filter, and the balancing strategy.
func parse(target string) (service, pick string, err error) {
	rest, ok := strings.CutPrefix(target, Scheme+":///")
	if !ok {
		return "", "", fmt.Errorf("target %q: expected the form %s:///pkg.Service", target, Scheme)
	}
	name, query, _ := strings.Cut(rest, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return "", "", fmt.Errorf("target %q: %w", target, err)
	}
	pick = PickNear
	if values, given := parameters["pick"]; given { // any other parameter is a tag
		valid := len(values) == 1 && (values[0] == PickNear || values[0] == PickOrder)
		if !valid {
			return "", "", fmt.Errorf("target %q: invalid pick value %q (valid values: %s, %s)",
				target, strings.Join(values, " and "), PickNear, PickOrder)
		}
		pick = values[0]
		delete(parameters, "pick")
	}
	if len(parameters) > 0 {
		name += "?" + parameters.Encode()
	}
	selector, err := pki.ParseSelector(name)
	if err != nil {
		return "", "", fmt.Errorf("target %q: %w", target, err)
	}
	return selector.String(), pick, nil
}

type builder struct{ node Node }

func (builder) Scheme() string { return Scheme }

// Build starts a resolver for a target.
func (b builder) Build(target resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	service, pick, err := parse(target.URL.String())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &peerResolver{node: b.node, service: service, pick: pick, cc: cc, cancel: cancel}
	var searched chan struct{}
	if d, ok := b.node.(discoverer); ok {
		searched = make(chan struct{})
		ready := sync.OnceFunc(func() { close(searched) })
		l.watched.Go(func() { d.Discover(ctx, service, ready) })
	}
	l.watched.Go(func() { l.watch(ctx, searched) })
	return l, nil
}

// A peerResolver reports the providers of one service to gRPC.
type peerResolver struct {
	node    Node
	service string
	pick    string
	cc      resolver.ClientConn
	cancel  context.CancelFunc
	watched sync.WaitGroup
}

// watch reports the providers whenever the order changes. It does not report an empty list, which
// fails calls, before the node has settled and searched is closed.
func (l *peerResolver) watch(ctx context.Context, searched <-chan struct{}) {
	var settled <-chan struct{} // nil once the node has settled, or if it is not a settler
	if s, ok := l.node.(settler); ok {
		settled = s.Settled()
	}
	for {
		replaced := l.node.OrderReplaced()
		if places := l.node.Serving(l.service); len(places) > 0 {
			settled, searched = nil, nil
			l.update(places, doubt{}, nil)
		} else if settled == nil && searched == nil {
			l.updateWithLastResorts()
		}
		select {
		case <-replaced:
		case <-settled:
			settled = nil
		case <-searched:
			searched = nil
		case <-l.node.Stopped():
			l.update(nil, doubt{}, errStopped)
			return
		case <-ctx.Done():
			return
		}
	}
}

// updateWithLastResorts is update for a service without a provider in the query order.
func (l *peerResolver) updateWithLastResorts() {
	var places []gossip.Place
	var d doubt
	if n, ok := l.node.(doubter); ok {
		places, d.awaited = n.LastResorts(l.service)
	}
	d.lastResort = len(places) > 0
	l.update(places, d, nil)
}

// update sends the current providers to gRPC. It ignores gRPC's error, because the next change of
// the order sends another update anyway.
func (l *peerResolver) update(places []gossip.Place, d doubt, none error) {
	unavailable := len(places) == 0 || d.lastResort
	if e, ok := l.node.(explainer); ok && none == nil && unavailable {
		none = e.WhyNone(l.service)
	}
	if none == nil && unavailable {
		none = fmt.Errorf("no available peer serves %s", l.service)
	}
	r := &resolution{node: l.node, service: l.service, pick: l.pick, none: none, doubt: d}
	s := resolver.State{Attributes: attributes.New(resolutionKey{}, r)}
	rank := func(p gossip.Place) int { return p.Rank }
	if l.pick == PickNear {
		places = order.Nearest(places, rank)
	}
	healthy := len(places)
	if s, ok := l.node.(standbyLister); ok && !errors.Is(none, errStopped) {
		places = slices.Concat(places, slices.DeleteFunc(s.Unhealthy(l.service), func(p gossip.Place) bool {
			return slices.ContainsFunc(places, func(q gossip.Place) bool { return q.ID == p.ID }) // the order has just changed
		}))
	}
	name, _, _ := strings.Cut(l.service, "?")
	for i, p := range places {
		t := target{Target: balance.Target{ID: p.ID, Tier: i, Unhealthy: i >= healthy}, name: p.Name, addresses: view.Paths(p.Addresses, p.Relays)}
		t.route = slices.ContainsFunc(p.Offers, func(o view.Offer) bool { return o.Name == name && o.Has(view.OfferChecked) })
		if l.pick == PickNear {
			t.Tier = -p.Rank // the nearest group has the highest rank
		}
		if p.Rank != order.Unmeasured {
			t.RTT = max(p.Distance, 1)
		}
		r.targets = append(r.targets, t)
		s.Endpoints = append(s.Endpoints, t.endpoints(0, nil)...)
	}
	_ = l.cc.UpdateState(s)
}

// ResolveNow does nothing, because the list is always current.
func (*peerResolver) ResolveNow(resolver.ResolveNowOptions) {}

// Close stops the resolver and waits for its goroutines.
func (l *peerResolver) Close() {
	l.cancel()
	l.watched.Wait()
}

type resolutionKey struct{}

// A resolution is what the resolver passes to the balancer. gRPC also receives the peers as
// endpoints, but the balancer ignores those, because they would merge two peers that advertise the
// same addresses.
type resolution struct {
	node          Node
	service, pick string
	targets       []target // in the order to try
	none          error    // why no target is healthy
	doubt         doubt
}

// A doubt describes a service whose providers are all out of the query order.
type doubt struct {
	lastResort bool // the healthy targets are such providers
	awaited    bool // calls wait for one of them, even if it is not a target
}

// A target is a peer to call.
type target struct {
	balance.Target
	name      string
	addresses []string
	route     bool // the service is known to be a route, not a Go service
}

// endpoints returns one endpoint per address, in the order to try.
func (t target) endpoints(generation int, owner patience.Owner) (out []resolver.Endpoint) {
	for _, a := range t.addresses {
		out = append(out, resolver.Endpoint{Addresses: []resolver.Address{addressOf(a, expectation{t.ID, generation}, owner)}})
	}
	return out
}
