package upstream

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// errStopped is a status, so that it also ends calls that wait for a connection.
var errStopped = status.Error(codes.Unavailable, "the node is stopped")

// A ResolverBuilder is a gRPC resolver builder. It returns the source for a target, each time that a connection leaves the idle state.
type ResolverBuilder func(Target) ProviderSource

// Scheme implements [resolver.Builder].
func (ResolverBuilder) Scheme() string { return Scheme }

// Build starts a resolver for a target.
func (b ResolverBuilder) Build(target resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	parsed, err := ParseTarget(target.URL.String())
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())
	pr := &peerResolver{source: b(parsed), target: parsed, cc: cc, cancel: cancel, lost: make(chan struct{}, 1)}

	searched := make(chan struct{})
	ready := sync.OnceFunc(func() { close(searched) })
	pr.watched.Go(func() { pr.source.Discover(ctx, ready) })
	pr.watched.Go(func() { pr.watch(ctx, searched) })
	return pr, nil
}

// A peerResolver reports the providers of one service to gRPC.
type peerResolver struct {
	source  ProviderSource
	target  Target
	cc      resolver.ClientConn
	cancel  context.CancelFunc
	watched sync.WaitGroup

	lost         chan struct{} // holds the balancer's request for a replacement
	replacements int           // searches for one that have ended; only watch uses it
}

// watch reports the providers whenever the order changes. It does not report an empty list, which
// fails calls, before the node has settled and searched is closed. It also runs the searches that the balancer requests, so
// that one update carries both the end of a search and its result.
func (pr *peerResolver) watch(ctx context.Context, searched <-chan struct{}) {
	settled := pr.source.Settled() // like searched, nil once there is no need to wait for it
	var replacing chan struct{}    // closed when the running search ends
	for {
		replaced := pr.source.OrderReplaced()
		set := pr.source.Providers()
		if set.available() {
			settled, searched = nil, nil
		}
		if settled == nil && searched == nil {
			pr.update(set)
		}

		select {
		case <-replaced:
		case <-settled:
			settled = nil
		case <-searched:
			searched = nil
		case <-pr.lost:
			replacing = pr.replace(ctx)
		case <-replacing:
			replacing = nil
			pr.replacements++
		case <-pr.source.Stopped():
			pr.replacements = math.MaxInt // no call may wait for a search any more
			pr.update(Providers{WhyNone: errStopped})
			return
		case <-ctx.Done():
			return
		}
	}
}

// replace starts a search for another provider, and returns a channel that is closed when it has ended.
func (pr *peerResolver) replace(ctx context.Context) chan struct{} {
	ended := make(chan struct{})
	pr.watched.Go(func() {
		defer close(ended)
		pr.source.Replace(ctx)
	})
	return ended
}

// requestReplacement makes watch start a search. It does not block.
func (pr *peerResolver) requestReplacement() {
	select {
	case pr.lost <- struct{}{}:
	default: // watch has returned, because the balancer otherwise requests one search at a time
	}
}

// update sends the usable providers to gRPC, followed by those on standby. It ignores gRPC's error, because the next
// change of the order sends another update anyway.
func (pr *peerResolver) update(set Providers) {
	r := &resolution{source: pr.source, target: pr.target, doubt: set.Doubt, replace: pr.requestReplacement, replacements: pr.replacements}
	if !set.available() {
		r.none = cmp.Or(set.WhyNone, fmt.Errorf("no available peer serves %s", pr.target.Service))
	}
	if pr.target.Pick == PickNear {
		set.Usable = latency.NearestFirst(set.Usable, func(p gossip.Place) int { return p.Rank })
	}

	s := resolver.State{Attributes: attributes.New(resolutionKey{}, r)}
	for i, p := range slices.Concat(set.Usable, set.Standby) {
		t := pr.peerAt(i, p)
		t.Unhealthy = i >= len(set.Usable)
		r.peers = append(r.peers, t)
		s.Endpoints = append(s.Endpoints, t.endpoints(inflight.Endpoint{})...)
	}
	_ = pr.cc.UpdateState(s)
}

// peerAt describes the provider at a position in the order to try.
func (pr *peerResolver) peerAt(position int, p gossip.Place) peer {
	offer := OfferOf(p, pr.target.name())
	t := peer{
		Target:    balance.Target{ID: p.ID, Tier: position, BackendDown: offer.Has(view.OfferDown)},
		name:      p.Name,
		addresses: view.Paths(p.Addresses, p.Relays),
		route:     offer.Has(view.OfferChecked),
		loopback:  pr.source.Loopback(p.ID),
	}
	if pr.target.Pick == PickNear {
		t.Tier = -p.Rank // the nearest group has the highest rank
	}
	if p.Rank != latency.Unmeasured {
		t.RTT = max(p.RTT, 1) // zero would mean unmeasured
	}
	return t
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
	source ProviderSource
	target Target
	peers  []peer // in the order to try
	none   error  // why no peer is healthy
	doubt  Doubt

	replace      func() // requests a search for another provider
	replacements int    // how many of those have ended
}

// A peer is a provider to call.
type peer struct {
	balance.Target
	name      string
	addresses []string
	route     bool               // the service is known to be a route, not a Go service
	loopback  inflight.OwnRoutes // nil unless the provider is the node itself
}

// endpoints returns one endpoint per address, in the order to try. It completes e with the peer.
func (t peer) endpoints(e inflight.Endpoint) []resolver.Endpoint {
	e.Peer = t.ID
	e.Loopback = t.loopback
	return lists.Map(t.addresses, func(address string) resolver.Endpoint {
		return resolver.Endpoint{Addresses: []resolver.Address{e.At(address)}}
	})
}

// A ProviderSource supplies the providers of one target.
type ProviderSource interface {
	SourceNode

	// Providers returns the providers now. The result changes only with the query order.
	Providers() Providers

	// Discover looks for providers beyond the view until ctx is done. It calls ready, perhaps repeatedly, once its
	// first search has ended.
	Discover(ctx context.Context, ready func())

	// Widen makes Discover look for more providers, because the known ones are busy. It must not block.
	Widen()

	// Replace searches for another provider, because the known ones take no calls. When it returns, Providers has any
	// that it has found.
	Replace(ctx context.Context)

	// Caller returns the kind of caller that the connection is for.
	Caller() patience.Caller

	// Track shows where the balancer's calls go, until untrack is called.
	Track(report func() balance.Report) (untrack func())
}

// Providers are the members that a balancer may call. None is in both lists.
type Providers struct {
	Usable  []gossip.Place // in query order
	Standby []gossip.Place // they have withdrawn the service, and may have recovered
	Doubt   Doubt
	WhyNone error // why no provider is in the query order; may be nil
}

// A Doubt describes a service whose providers are all out of the query order, because calls to them fail.
type Doubt struct {
	LastResort bool // the usable providers are such providers
	Awaited    bool // calls wait for such a provider, even if it is not listed
}

// available reports whether a provider is in the query order.
func (p Providers) available() bool { return len(p.Usable) > 0 && !p.Doubt.LastResort }

// SourceNode is the part of a ProviderSource that is the same for all targets.
type SourceNode interface {
	// OrderReplaced returns a channel that is closed when the query order next changes.
	OrderReplaced() <-chan struct{}

	// Settled returns a channel that is closed once the node has had time to hear of providers. Until then, calls wait
	// instead of failing.
	Settled() <-chan struct{}

	// Stopped returns a channel that is closed when the node has stopped.
	Stopped() <-chan struct{}

	// Partial reports whether there may be providers beyond the view. It must not block.
	Partial() bool

	// Lend reserves a slot in the connection pool. The node calls reconnect, which does not block, when the connection
	// must be reestablished with current certificates.
	Lend(peer pki.ID, addresses []string, reconnect func()) (Lease, error)

	// Loopback returns the dialer for a provider that is the node itself, and nil for a peer.
	Loopback(provider pki.ID) inflight.OwnRoutes

	// Credentials returns a request header that each peer needs to see once. The value is empty if there is none.
	Credentials() (key string, value []byte)
}

// A Lease is a slot in the connection pool. The balancer reports its calls and states to it, for the pool's statistics.
type Lease interface {
	Begin()
	End(err error, sent bool)
	Note(connectivity.State)
	Return()

	// KeepPaths returns the paths to dial, given those in the peer's member record.
	KeepPaths([]string) []string
}

// Names in targets and service configs. docs/reference/go.md documents them.
const (
	Scheme    = "g2g"
	PickNear  = "near"
	PickOrder = "order"

	Policy        = "g2g_query_order"
	ServiceConfig = `{"loadBalancingConfig":[{"` + Policy + `":{}}]}`
)

// applicationPrefix precedes the name in a target for all services of an application, as in g2g:///grpc-app/NAME.
const applicationPrefix = "grpc-app/"

// A Target is a parsed target of the form g2g:///pkg.Service.
type Target struct {
	Service     string // a selector, in its canonical form
	Pick        string // the balancing strategy
	Application bool   // Service names the routes to all services of an application
}

// ParseTarget parses a target.
func ParseTarget(target string) (Target, error) {
	rest, ok := strings.CutPrefix(target, Scheme+":///")
	if !ok {
		return Target{}, fmt.Errorf("target %q: expected the form %s:///pkg.Service", target, Scheme)
	}

	rest, application := strings.CutPrefix(rest, applicationPrefix)
	name, query, _ := strings.Cut(rest, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return Target{}, fmt.Errorf("target %q: %w", target, err)
	}

	pick := PickNear
	if values, given := parameters["pick"]; given { // any other parameter is a tag
		valid := len(values) == 1 && (values[0] == PickNear || values[0] == PickOrder)
		if !valid {
			return Target{}, fmt.Errorf("target %q: invalid pick value %q (valid values: %s, %s)",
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
		return Target{}, fmt.Errorf("target %q: %w", target, err)
	}
	return Target{Service: selector.String(), Pick: pick, Application: application}, nil
}

// name returns the service without its tags.
func (t Target) name() string {
	name, _, _ := strings.Cut(t.Service, "?")
	return name
}

// Filter returns the filter for the target's providers that a list allows.
func (t Target) Filter(list config.AllowList) Filter {
	f := ForService(t.Service, list)
	if t.Application { // a namesake with another protocol would refuse the calls
		f.Protocol = config.ProtocolGRPCApp
	}
	return f
}
