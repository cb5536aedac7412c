package upstream

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// idleTimeout is how long an unused connection is kept.
const idleTimeout = time.Minute

func init() { balancer.Register(policyBuilder{}) }

type policyBuilder struct{}

func (policyBuilder) Name() string { return Policy }

func (policyBuilder) Build(cc balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	return &policy{cc: cc, options: options, branches: map[pki.ID]*branch{}}
}

// A policy is the balancer and the picker of one ClientConn. It drives a [balance.Policy], which makes
// the decisions. Invariants:
//
//  1. calls is held for every call into a link, and is acquired before mu. Links call back with
//     their own lock held, so callbacks acquire only mu.
//  2. order holds exactly the values of branches. They and closed change under both locks.
type policy struct {
	cc      balancer.ClientConn
	options balancer.BuildOptions

	calls   sync.Mutex
	source  ProviderSource  // set under both locks, before any connection
	service string          // without tags; set with source
	caller  patience.Caller // set with source
	closed  bool
	untrack func() // nil until source is set

	mu          sync.Mutex
	rules       balance.Policy
	branches    map[pki.ID]*branch
	order       []*branch
	none        error // why order has no healthy peer
	doubt       Doubt
	replacement replacement
	reconciling bool // a goroutine is about to call reconcile
	timer       *time.Timer
	wake        time.Time // when timer fires; zero if it is not set
	widened     time.Time // when the source was last asked for more providers
}

// UpdateClientConnState applies a new list of peers from the resolver.
func (p *policy) UpdateClientConnState(s balancer.ClientConnState) error {
	resolved, ok := s.ResolverState.Attributes.Value(resolutionKey{}).(*resolution)
	if !ok {
		return errors.New("load balancer " + Policy + " supports only " + Scheme + ":/// targets")
	}
	p.calls.Lock()
	defer p.calls.Unlock()
	first := p.source == nil
	if first {
		p.attach(resolved)
	}
	for _, removed := range p.setPeers(resolved) {
		removed.disconnect()
	}
	p.reconcile(first) // gRPC resolves for the first time because a call is waiting
	return nil
}

// attach connects the policy to the source of its first resolution.
func (p *policy) attach(resolved *resolution) {
	p.untrack = resolved.source.Track(p.report)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.source = resolved.source
	p.service = resolved.target.name()
	p.caller = p.source.Caller()
	p.rules.Ordered = resolved.target.Pick == PickOrder
	select {
	case <-p.source.Settled():
	default:
		p.rules.Starting = true
	}
}

// setPeers replaces the peers, and returns the branches of those that were removed.
func (p *policy) setPeers(resolved *resolution) (removed []*branch) {
	next := make(map[pki.ID]*branch, len(resolved.peers))
	order := make([]*branch, 0, len(resolved.peers))
	for _, t := range resolved.peers {
		b := p.branches[t.ID]
		if b == nil {
			b = &branch{policy: p, peer: t}
		} else {
			if p.doubt.LastResort && !resolved.doubt.LastResort { // the peers are no longer last resorts
				b.forgetFailure()
			}
			b.update(t)
		}
		next[t.ID] = b
		order = append(order, b)
	}

	for _, b := range p.order {
		if next[b.peer.ID] == nil {
			removed = append(removed, b)
		}
	}

	p.mu.Lock()
	p.branches, p.order = next, order
	p.none, p.doubt = resolved.none, resolved.doubt
	p.replacement.request = resolved.replace
	p.replacement.ended = resolved.replacements
	p.rules.Set(time.Now(), lists.Map(order, func(b *branch) *balance.Provider {
		b.provider.Target = b.peer.Target
		return &b.provider
	}))
	p.mu.Unlock()
	return removed
}

// ResolverError does nothing, because the resolver reports no errors.
func (*policy) ResolverError(error) {}

// UpdateSubConnState does nothing. gRPC has deprecated it.
func (*policy) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

// ExitIdle connects.
func (p *policy) ExitIdle() {
	p.calls.Lock()
	defer p.calls.Unlock()
	p.reconcile(true)
}

// Close closes all connections. Calls in flight still finish.
func (p *policy) Close() {
	p.calls.Lock()
	defer p.calls.Unlock()
	p.mu.Lock()
	p.closed = true
	p.stopTimer()
	p.mu.Unlock()
	if p.untrack != nil {
		p.untrack()
	}
	for _, b := range p.order {
		b.disconnect()
	}
}

// reconcile opens the connections that the rules ask for, and closes unneeded ones. With startConnecting, it makes
// sure of one connection even if no pick has asked for it. The caller holds p.calls.
func (p *policy) reconcile(startConnecting bool) {
	if p.closed || p.source == nil {
		return
	}
	// A connection can fail at once, which makes the next provider due.
	for due := p.due(startConnecting); len(due) > 0; due = p.due(startConnecting) {
		for _, v := range due {
			p.branches[v.ID].connect()
		}
	}
	for _, b := range p.unneeded() {
		b.disconnect()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.publish()
}

// due returns the providers to connect to now, and schedules a reconcile for when the next one may be due.
func (p *policy) due(startConnecting bool) []*balance.Provider {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wakeAt(p.rules.Prepare(time.Now(), startConnecting))
	return p.rules.TakeWanted()
}

// unneeded returns the branches to disconnect, and schedules the next check.
func (p *policy) unneeded() (out []*branch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for _, v := range p.rules.Spare() {
		switch b := p.branches[v.ID]; {
		case b.link == nil:
		case b.link.idle(now):
			out = append(out, b)
		default:
			p.wakeAt(now.Add(idleTimeout))
		}
	}
	return out
}

// grpcStates maps each balance.State to gRPC's equivalent.
var grpcStates = [...]connectivity.State{
	balance.Idle: connectivity.Idle, balance.Connecting: connectivity.Connecting,
	balance.Ready: connectivity.Ready, balance.Down: connectivity.TransientFailure,
}

// publish gives gRPC the current state, which makes waiting calls pick again. If the last provider was lost, it
// first starts a search. The caller holds p.mu.
func (p *policy) publish() {
	if p.closed {
		return
	}

	state := p.rules.State()
	searching := p.seekReplacement(time.Now(), nil)
	if searching && state == balance.Down {
		state = balance.Connecting
	}
	p.cc.UpdateState(balancer.State{ConnectivityState: grpcStates[state], Picker: p})
}

// wakeAt schedules a reconcile for no later than at, unless that is zero. The caller holds p.mu.
func (p *policy) wakeAt(at time.Time) {
	wakesInTime := !p.wake.IsZero() && !at.Before(p.wake)
	if at.IsZero() || p.closed || wakesInTime {
		return
	}
	p.stopTimer()
	p.wake = at
	p.timer = time.AfterFunc(time.Until(at), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wake = time.Time{}
		p.reconcileAsyncLocked()
	})
}

func (p *policy) stopTimer() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

// report describes where the calls go now.
func (p *policy) report() balance.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	r := p.rules.Report(now)
	for i, provider := range r.Providers {
		r.Providers[i].Errors = p.branches[provider.ID].recentErrors(now)
	}
	return r
}

// reconcileAsyncLocked calls reconcile in a new goroutine, because the caller may hold a link's
// lock. The caller holds p.mu.
func (p *policy) reconcileAsyncLocked() {
	if p.reconciling {
		return
	}
	p.reconciling = true
	go func() {
		p.mu.Lock()
		p.reconciling = false
		p.mu.Unlock()
		p.calls.Lock()
		defer p.calls.Unlock()
		p.reconcile(false)
	}()
}
