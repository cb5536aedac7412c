package client

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/pki"
)

const (
	// headStart is how long a peer may take to connect before the next one is tried in parallel.
	// gRPC uses the same delay between the addresses of one target.
	headStart = 250 * time.Millisecond
	// idleTimeout is how long an unused connection is kept.
	idleTimeout = time.Minute
	// maxActive limits the connections that calls are spread over. Other callers spread theirs over
	// other peers.
	maxActive = 4
)

func init() { balancer.Register(policyBuilder{}) }

type policyBuilder struct{}

func (policyBuilder) Name() string { return Policy }

func (policyBuilder) Build(cc balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	return &policy{cc: cc, options: options, branches: map[pki.ID]*branch{}}
}

// A policy is the balancer of one ClientConn. It spreads calls over the first connected peer that
// is not ejected and the other peers in its tier. Invariants:
//
//  1. calls is held for every call into a link, and is acquired before mu. Links call back with
//     their own lock held, so callbacks acquire only mu.
//  2. order holds exactly the values of branches. Both change under both locks.
type policy struct {
	cc      balancer.ClientConn
	options balancer.BuildOptions

	calls  sync.Mutex
	node   Node
	closed bool

	mu          sync.Mutex
	branches    map[pki.ID]*branch
	order       []*branch
	none        error // why order has no healthy peer
	reconciling bool  // a goroutine is about to call reconcile
	timer       *time.Timer
	turn        atomic.Uint32
}

// UpdateClientConnState applies a new list of peers from the resolver.
func (p *policy) UpdateClientConnState(s balancer.ClientConnState) error {
	n, ok := s.ResolverState.Attributes.Value(resolutionKey{}).(*resolution)
	if !ok {
		return errors.New("load balancer " + Policy + " supports only " + Scheme + ":/// targets")
	}
	p.calls.Lock()
	defer p.calls.Unlock()
	first := p.node == nil
	p.node = n.node
	for _, gone := range p.setTargets(n) {
		gone.disconnect()
	}
	p.reconcile(first) // gRPC resolves for the first time because a call is waiting
	return nil
}

// setTargets replaces the peers, and returns the branches of those that were removed.
func (p *policy) setTargets(n *resolution) (gone []*branch) {
	next := make(map[pki.ID]*branch, len(n.targets))
	order := make([]*branch, 0, len(n.targets))
	for _, t := range n.targets {
		b := p.branches[t.id]
		if b == nil {
			b = newBranch(p, t)
		} else {
			b.update(t)
		}
		next[t.id] = b
		order = append(order, b)
	}
	for _, b := range p.order {
		if next[b.target.id] == nil {
			gone = append(gone, b)
		}
	}
	p.mu.Lock()
	p.branches, p.order, p.none = next, order, n.none
	p.mu.Unlock()
	return gone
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
	p.closed = true
	p.mu.Lock()
	p.stopTimer()
	p.mu.Unlock()
	for _, b := range p.order {
		b.disconnect()
	}
}

// reconcile connects to the preferred peers and closes unneeded connections. wanted means that a
// call is waiting; without it, no connection is added to a usable one. The caller holds p.calls.
func (p *policy) reconcile(wanted bool) {
	if p.closed {
		return
	}
	for b := p.due(wanted); b != nil; b = p.due(wanted) {
		b.connect()
	}
	for _, b := range p.unneeded() {
		b.disconnect()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.publish()
	p.schedule()
}

// due returns the peer to connect to now, or nil.
func (p *policy) due(wanted bool) *branch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.order, func(b *branch) bool { return b.wanted }); i >= 0 {
		p.order[i].wanted = false
		return p.order[i]
	}
	if !wanted && (len(p.active()) > 0 || !p.trying()) {
		return nil
	}
	return p.next(time.Now())
}

// candidates returns the peers for the first attempt of a call. They include the unhealthy ones only if
// no other is usable. The caller holds p.mu.
func (p *policy) candidates() []*branch {
	if i := slices.IndexFunc(p.order, func(b *branch) bool { return b.target.unhealthy }); i > 0 && slices.ContainsFunc(p.order, (*branch).usable) {
		return p.order[:i]
	}
	return p.order
}

// next returns the first idle peer. It returns nil if an earlier peer still has its head start, or
// if enough are connected. The caller holds p.mu.
func (p *policy) next(now time.Time) *branch {
	connected, tier := 0, 0
	for _, b := range p.candidates() {
		if connected == maxActive || connected > 0 && b.target.tier != tier {
			return nil
		}
		switch b.state.ConnectivityState {
		case connectivity.Idle:
			return b
		case connectivity.Connecting:
			if now.Sub(b.since) < headStart {
				return nil
			}
		case connectivity.Ready:
			if !b.breaker.ejected() {
				connected++
				tier = b.target.tier
			}
		case connectivity.TransientFailure, connectivity.Shutdown: // try the next peer
		}
	}
	return nil
}

// trying reports whether a connection attempt is in progress or has failed. The caller holds p.mu.
func (p *policy) trying() bool {
	return slices.ContainsFunc(p.order, func(b *branch) bool {
		return b.state.ConnectivityState == connectivity.Connecting || b.state.ConnectivityState == connectivity.TransientFailure
	})
}

// active returns the peers that calls are spread over: the first connected peer that is not
// ejected, and others in its tier. If there is none and none can connect soon, it returns the
// ejected peers that are connected. The caller holds p.mu.
func (p *policy) active() (active []*branch) {
	pending := false
	for _, b := range p.candidates() {
		switch state := b.state.ConnectivityState; {
		case len(active) == maxActive || len(active) > 0 && b.target.tier != active[0].target.tier:
			return active
		case b.breaker.ejected():
		case state == connectivity.Ready:
			active = append(active, b)
		default:
			pending = pending || state == connectivity.Idle || state == connectivity.Connecting
		}
	}
	if len(active) > 0 || pending {
		return active
	}
	return slices.DeleteFunc(slices.Clone(p.candidates()), func(b *branch) bool { return !b.connected() })
}

// unneeded returns the branches to disconnect: those that are inactive and idle. It spares one that
// ranks ahead of the active peers and is still trying to connect.
func (p *policy) unneeded() (out []*branch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	active := p.active()
	if len(active) == 0 {
		return nil
	}
	behind := false
	for _, b := range p.order {
		behind = behind || b == active[0]
		if b.link != nil && (behind || b.connected()) && !slices.Contains(active, b) && b.link.idle(now) {
			out = append(out, b)
		}
	}
	return out
}

// schedule sets the timer for the next reconcile: when a head start ends, or when one of several
// connections may have become idle. The caller holds p.mu.
func (p *policy) schedule() {
	p.stopTimer()
	links, starting := 0, false
	for _, b := range p.order {
		if b.link != nil {
			links++
			starting = starting || b.state.ConnectivityState == connectivity.Connecting && time.Since(b.since) < headStart
		}
	}
	switch {
	case starting:
		p.timer = time.AfterFunc(headStart, p.reconcileAsync)
	case links > 1:
		p.timer = time.AfterFunc(idleTimeout, p.reconcileAsync)
	}
}

func (p *policy) stopTimer() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

func (p *policy) reconcileAsync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reconcileAsyncLocked()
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
