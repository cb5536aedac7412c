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
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// errStopped is a status, so that it also ends calls that wait for a connection.
var errStopped = status.Error(codes.Unavailable, "the node is stopped")

// applicationPrefix precedes the name in a target for all services of an application, as in g2g:///grpc-app/NAME.
const applicationPrefix = "grpc-app/"

// NewBuilder returns a gRPC resolver builder that resolves g2g:/// targets to the peers of n.
func NewBuilder(n Node) resolver.Builder { return builder{n} }

// ServiceOf returns the name of the gRPC service or application in target, including any tag filter. It returns an
// error if the target is malformed.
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

	rest = strings.TrimPrefix(rest, applicationPrefix)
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
	pr := &peerResolver{node: b.node, service: service, pick: pick, cc: cc, cancel: cancel}
	pr.application = strings.HasPrefix(target.Endpoint(), applicationPrefix)
	var searched chan struct{}
	if d, ok := b.node.(discoverer); ok {
		searched = make(chan struct{})
		ready := sync.OnceFunc(func() { close(searched) })
		pr.watched.Go(func() { d.Discover(ctx, service, ready) })
	}
	pr.watched.Go(func() { pr.watch(ctx, searched) })
	return pr, nil
}

// A peerResolver reports the providers of one service to gRPC.
type peerResolver struct {
	node    Node
	service string
	pick    string
	cc      resolver.ClientConn
	cancel  context.CancelFunc
	watched sync.WaitGroup

	application bool // only routes to an application count as providers
}

// suitable returns the places that can take the target's calls. A namesake with another protocol would refuse them.
func (pr *peerResolver) suitable(places []gossip.Place) []gossip.Place {
	if !pr.application {
		return places
	}
	name, _, _ := strings.Cut(pr.service, "?")
	return lists.Filter(places, func(p gossip.Place) bool {
		return slices.ContainsFunc(p.Offers, func(o view.Offer) bool { return o.Name == name && o.Has(view.OfferApplication) })
	})
}

// watch reports the providers whenever the order changes. It does not report an empty list, which
// fails calls, before the node has settled and searched is closed.
func (pr *peerResolver) watch(ctx context.Context, searched <-chan struct{}) {
	var settled <-chan struct{} // nil once the node has settled, or if it is not a settler
	if s, ok := pr.node.(settler); ok {
		settled = s.Settled()
	}

	for {
		replaced := pr.node.OrderReplaced()
		if places := pr.suitable(pr.node.Serving(pr.service)); len(places) > 0 {
			settled, searched = nil, nil
			pr.update(places, doubt{}, nil)
		} else if settled == nil && searched == nil {
			pr.updateWithLastResorts()
		}

		select {
		case <-replaced:
		case <-settled:
			settled = nil
		case <-searched:
			searched = nil
		case <-pr.node.Stopped():
			pr.update(nil, doubt{}, errStopped)
			return
		case <-ctx.Done():
			return
		}
	}
}

// updateWithLastResorts is called if no provider is in the query order. It sends gRPC the unreachable providers that
// are still worth trying, if there are any.
func (pr *peerResolver) updateWithLastResorts() {
	var places []gossip.Place
	var d doubt
	if n, ok := pr.node.(doubter); ok {
		places, d.awaited = n.LastResorts(pr.service)
	}
	places = pr.suitable(places)
	d.lastResort = len(places) > 0
	pr.update(places, d, nil)
}

// update sends the providers in places to gRPC, followed by the unhealthy ones. whyNone is the error for calls that
// find no provider; if it is nil and one is needed, update asks the node. It ignores gRPC's error, because the next
// change of the order sends another update anyway.
func (pr *peerResolver) update(places []gossip.Place, d doubt, whyNone error) {
	unavailable := len(places) == 0 || d.lastResort
	if e, ok := pr.node.(explainer); ok && whyNone == nil && unavailable {
		whyNone = e.WhyNone(pr.service)
	}
	if whyNone == nil && unavailable {
		whyNone = fmt.Errorf("no available peer serves %s", pr.service)
	}

	r := &resolution{node: pr.node, service: pr.service, pick: pr.pick, none: whyNone, doubt: d}
	s := resolver.State{Attributes: attributes.New(resolutionKey{}, r)}
	rank := func(p gossip.Place) int { return p.Rank }
	if pr.pick == PickNear {
		places = order.Nearest(places, rank)
	}

	healthyCount := len(places)
	if s, ok := pr.node.(standbyLister); ok && !errors.Is(whyNone, errStopped) {
		// A peer can be in both lists if the order has changed since places was read.
		places = slices.Concat(places, slices.DeleteFunc(pr.suitable(s.Unhealthy(pr.service)), func(p gossip.Place) bool {
			return slices.ContainsFunc(places, func(q gossip.Place) bool { return q.ID == p.ID })
		}))
	}

	name, _, _ := strings.Cut(pr.service, "?")
	for i, p := range places {
		t := target{
			Target:    balance.Target{ID: p.ID, Tier: i, Unhealthy: i >= healthyCount},
			name:      p.Name,
			addresses: view.Paths(p.Addresses, p.Relays),
		}
		t.route = slices.ContainsFunc(p.Offers, func(o view.Offer) bool { return o.Name == name && o.Has(view.OfferChecked) })
		if n, ok := pr.node.(selfLister); ok {
			t.loopback = n.Loopback(p.ID)
		}
		if pr.pick == PickNear {
			t.Tier = -p.Rank // the nearest group has the highest rank
		}
		if p.Rank != order.Unmeasured {
			t.RTT = max(p.Distance, 1) // zero would mean unmeasured
		}

		r.targets = append(r.targets, t)
		s.Endpoints = append(s.Endpoints, t.endpoints(attempt.Endpoint{})...)
	}

	_ = pr.cc.UpdateState(s)
}

// ResolveNow does nothing, because the list is always current.
func (*peerResolver) ResolveNow(resolver.ResolveNowOptions) {}

// Close stops the resolver and waits for its goroutines.
func (pr *peerResolver) Close() {
	pr.cancel()
	pr.watched.Wait()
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

// A doubt describes a service whose providers are all out of the query order, because calls to them fail.
type doubt struct {
	lastResort bool // the targets that are not marked unhealthy are such providers
	awaited    bool // calls wait for such a provider, even if it is not a target
}

// A target is a peer to call.
type target struct {
	balance.Target
	name      string
	addresses []string
	route     bool             // the service is known to be a route, not a Go service
	loopback  attempt.Loopback // nil unless the target is the node itself
}

// endpoints returns one endpoint per address, in the order to try. It completes e with the peer.
func (t target) endpoints(e attempt.Endpoint) []resolver.Endpoint {
	e.Peer = t.ID
	e.Loopback = t.loopback
	return lists.Map(t.addresses, func(address string) resolver.Endpoint {
		return resolver.Endpoint{Addresses: []resolver.Address{e.At(address)}}
	})
}
