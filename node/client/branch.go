package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
)

// A branch is the balancer's state for one peer. Invariants:
//
//  1. link and target change with both of the policy's locks held, so either lock is enough to read
//     them.
//  2. generation is guarded by policy.calls, and state, since and err by policy.mu.
//  3. Without a link the state is Idle, or TransientFailure if the pool had no free slot.
type branch struct {
	policy     *policy
	target     target
	generation int
	link       *link

	state  balancer.State
	since  time.Time // when the connectivity state last changed
	err    error     // why the connection failed
	wanted bool      // a call that other peers refused waits for a connection; guarded by policy.mu

	breaker breaker
}

func newBranch(p *policy, t target) *branch {
	return &branch{policy: p, target: t, state: balancer.State{ConnectivityState: connectivity.Idle}}
}

// connected reports whether the connection is ready. The caller holds policy.mu.
func (b *branch) connected() bool { return b.state.ConnectivityState == connectivity.Ready }

// usable reports whether the peer is healthy and not known to be unreachable. The caller holds policy.mu.
func (b *branch) usable() bool {
	return !b.target.unhealthy && b.state.ConnectivityState != connectivity.TransientFailure
}

// set records a state. The caller holds policy.mu.
func (b *branch) set(s balancer.State) {
	if s.ConnectivityState != b.state.ConnectivityState {
		b.since = time.Now()
	}
	b.state, b.err = s, nil
	if s.ConnectivityState == connectivity.TransientFailure && s.Picker != nil {
		_, b.err = s.Picker.Pick(balancer.PickInfo{Ctx: context.Background()})
	}
}

// connect creates a connection, or reconnects an idle one.
func (b *branch) connect() {
	if b.link != nil {
		b.link.first.ExitIdle()
		return
	}
	lease, err := b.policy.node.Lend(b.target.id, b.target.addresses, b.reconnect)
	if err != nil {
		b.policy.mu.Lock()
		b.set(balancer.State{ConnectivityState: connectivity.TransientFailure})
		b.err = err
		b.policy.mu.Unlock()
		return
	}
	l := newLink(b, lease)
	b.policy.mu.Lock()
	b.link = l
	b.policy.mu.Unlock()
	l.dial(b.target.endpoints(b.generation))
}

// update applies the peer's entry in a new query order, and redials if its addresses changed.
func (b *branch) update(t target) {
	moved := !slices.Equal(t.addresses, b.target.addresses)
	b.policy.mu.Lock()
	b.target = t
	if b.link == nil { // the pool may have a free slot now
		b.set(balancer.State{ConnectivityState: connectivity.Idle})
	}
	b.policy.mu.Unlock()
	if b.link != nil && moved {
		b.link.dial(t.endpoints(b.generation))
	}
}

// reconnect replaces the connection with one that uses the current certificates. It does not block.
// Calls in flight finish on the old connection.
func (b *branch) reconnect() {
	go func() {
		b.policy.calls.Lock()
		defer b.policy.calls.Unlock()
		if b.link != nil {
			b.generation++
			b.link.dial(b.target.endpoints(b.generation))
		}
	}()
}

// disconnect closes the connection, if there is one.
func (b *branch) disconnect() {
	l := b.link
	if l == nil {
		return
	}
	b.policy.mu.Lock()
	b.link = nil
	b.set(balancer.State{ConnectivityState: connectivity.Idle})
	b.policy.mu.Unlock()
	l.close()
}
