package upstream

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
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
