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
	// headStart is how long a peer may take to connect before the next one is tried beside it. It is the time that gRPC gives one of
	// several addresses.
	headStart = 250 * time.Millisecond
	// rest is for how long a connection is kept that nobody uses.
	rest = time.Minute
	// spread bounds the connections that calls are spread over: as many more callers spread theirs over other peers.
	spread = 4
)

func init() { balancer.Register(policyBuilder{}) }

type policyBuilder struct{}

func (policyBuilder) Name() string { return Policy }

func (policyBuilder) Build(cc balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	return &policy{cc: cc, options: options, branches: map[pki.ID]*branch{}}
}

// policy is the balancer of one connection: calls go to the first peer that is connected and does not fail, and are spread over those of its
// tier.
//
//  1. calls is held wherever a link is called, and taken before mu. Links call back with a lock of their own held, so what they call back
//     takes mu alone.
//  2. order has exactly the branches of the map; both change under both locks.
type policy struct {
	cc      balancer.ClientConn
	options balancer.BuildOptions

	calls  sync.Mutex
	node   Node
	closed bool

	mu       sync.Mutex
	branches map[pki.ID]*branch
	order    []*branch
	none     error // why order is empty
	tending  bool  // a goroutine is about to
	timer    *time.Timer
	turn     atomic.Uint32
}

// UpdateClientConnState takes another query order.
func (p *policy) UpdateClientConnState(s balancer.ClientConnState) error {
	n, ok := s.ResolverState.Attributes.Value(newsKey{}).(*news)
	if !ok {
		return errors.New("load balancer " + Policy + " supports only " + Scheme + ":/// targets")
	}
	p.calls.Lock()
	defer p.calls.Unlock()
	first := p.node == nil
	p.node = n.node
	for _, gone := range p.follow(n) {
		gone.shut()
	}
	p.tend(first) // the first list comes because there is a call
	return nil
}

// follow takes the order, and returns who is not in it any more.
func (p *policy) follow(n *news) (gone []*branch) {
	next := make(map[pki.ID]*branch, len(n.targets))
	order := make([]*branch, 0, len(n.targets))
	for _, t := range n.targets {
		b := p.branches[t.id]
		if b == nil {
			b = newBranch(p, t)
		} else {
			b.move(t)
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

// ResolverError cannot come: the resolver reports none.
func (*policy) ResolverError(error) {}

// UpdateSubConnState is of no use any more in gRPC.
func (*policy) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

// ExitIdle connects.
func (p *policy) ExitIdle() {
	p.calls.Lock()
	defer p.calls.Unlock()
	p.tend(true)
}

// Close ends all connections; calls under way end on them.
func (p *policy) Close() {
	p.calls.Lock()
	defer p.calls.Unlock()
	p.closed = true
	p.mu.Lock()
	p.stopTimer()
	p.mu.Unlock()
	for _, b := range p.order {
		b.shut()
	}
}

// tend connects to who comes first, and closes what nobody needs. The lock on calls is held. Wanted says that there is somebody to call;
// otherwise a connection that is good enough stays the only one.
func (p *policy) tend(wanted bool) {
	if p.closed {
		return
	}
	for b := p.due(wanted); b != nil; b = p.due(wanted) {
		b.connect()
	}
	for _, b := range p.spare() {
		b.shut()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show()
	p.wake()
}

// due is the peer to connect to now.
func (p *policy) due(wanted bool) *branch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !wanted && (len(p.front()) > 0 || !p.trying()) {
		return nil
	}
	return p.next(time.Now())
}

// next is the first peer that does not try to connect, unless one before it has its head start still, or enough are connected. The lock is held.
func (p *policy) next(now time.Time) *branch {
	connected, tier := 0, 0
	for _, b := range p.order {
		if connected == spread || connected > 0 && b.target.tier != tier {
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
			if !b.standing.out() {
				connected++
				tier = b.target.tier
			}
		case connectivity.TransientFailure, connectivity.Shutdown: // the next one
		}
	}
	return nil
}

// trying tells whether somebody is to be connected to: a try is under way, or has failed. The lock is held.
func (p *policy) trying() bool {
	for _, b := range p.order {
		if s := b.state.ConnectivityState; s == connectivity.Connecting || s == connectivity.TransientFailure {
			return true
		}
	}
	return false
}

// front are the peers that calls are spread over: the first that is connected and does not fail, and others of its tier. Where there is none, nor
// will be soon, those that fail are called in turn. The lock is held.
func (p *policy) front() (front []*branch) {
	hope := false
	for _, b := range p.order {
		switch state := b.state.ConnectivityState; {
		case len(front) == spread || len(front) > 0 && b.target.tier != front[0].target.tier:
			return front
		case b.standing.out():
		case state == connectivity.Ready:
			front = append(front, b)
		default:
			hope = hope || state == connectivity.Idle || state == connectivity.Connecting
		}
	}
	if len(front) > 0 || hope {
		return front
	}
	return slices.DeleteFunc(slices.Clone(p.order), func(b *branch) bool { return !b.connected() })
}

// spare are the connections that nobody needs: those behind the first that is called, and those that are not called, once they have rested.
func (p *policy) spare() (out []*branch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	front := p.front()
	if len(front) == 0 {
		return nil
	}
	behind := false
	for _, b := range p.order {
		behind = behind || b == front[0]
		if b.link != nil && (behind || b.connected()) && !slices.Contains(front, b) && b.link.rested(now) {
			out = append(out, b)
		}
	}
	return out
}

// wake has tend called again: when a head start ends, and while there are connections that may have rested. The lock is held.
func (p *policy) wake() {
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
		p.timer = time.AfterFunc(headStart, p.soon)
	case links > 1:
		p.timer = time.AfterFunc(rest, p.soon)
	}
}

func (p *policy) stopTimer() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

func (p *policy) soon() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tendSoon()
}

// tendSoon has tend called by a goroutine of its own, since the caller may hold a link's lock. The lock is held.
func (p *policy) tendSoon() {
	if p.tending {
		return
	}
	p.tending = true
	go func() {
		p.mu.Lock()
		p.tending = false
		p.mu.Unlock()
		p.calls.Lock()
		defer p.calls.Unlock()
		p.tend(false)
	}()
}
