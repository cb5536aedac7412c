package upstream

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// A branch is the balancer's state for one peer. Invariants:
//
//  1. link and peer change with both of the policy's locks held, so either lock is enough to read
//     them.
//  2. generation is guarded by policy.calls, and provider, drains, outcomes, picker, err and causedSearch by policy.mu.
//  3. Without a link the state is Idle, Connecting until the next reconcile, or Down if the pool had no free slot.
type branch struct {
	policy     *policy
	peer       peer
	generation int
	link       *link

	provider balance.Provider
	drains   int                  // see CountDrains
	outcomes inflight.RecentCalls // for reports; it does not affect balancing
	picker   balancer.Picker      // of the link's pick_first
	err      error                // why the connection failed

	causedSearch time.Time // see refusalPause
}

// setState records the state and the picker of the connection, and why it failed if it is down. The caller holds
// policy.mu.
func (b *branch) setState(s balancer.State) {
	state := balance.Down
	if i := slices.Index(grpcStates[:], s.ConnectivityState); i >= 0 {
		state = balance.State(i)
	}
	b.provider.SetState(time.Now(), state)
	b.picker, b.err = s.Picker, nil
	if state == balance.Down && s.Picker != nil {
		// After a failure, pick_first reveals the connection error only through its picker.
		_, b.err = s.Picker.Pick(balancer.PickInfo{Ctx: context.Background()})
	}
}

// Observe implements [inflight.PeerObserver].
func (b *branch) Observe(tunnelMethod string, e inflight.Event) {
	now := time.Now()
	b.policy.mu.Lock()
	defer b.policy.mu.Unlock()
	b.policy.rules.Observe(now, &b.provider, tunnelMethod, e.Begins, providerFault(e.Code))
	if e.Ends {
		b.outcomes.Add(now, inflight.OtherMethods, e.Code)
	}
}

// recentErrors describes the peer's errors for a report. The caller holds policy.mu.
func (b *branch) recentErrors(now time.Time) balance.Errors {
	recent := b.outcomes.Summary(now)
	report := balance.Errors{Rate: recent.ErrorRate(), Mostly: recent.MostlyErrors()}
	for _, c := range recent.Commonest {
		report.Commonest = append(report.Commonest, balance.ErrorCount{Method: c.Method, Code: c.Code.String(), Calls: c.Calls})
	}
	return report
}

// Responded implements [inflight.PeerObserver].
func (b *branch) Responded() {
	b.policy.mu.Lock()
	defer b.policy.mu.Unlock()
	b.provider.Restore()
}

// Service implements inflight.DrainWatcher and patience.Owner.
func (b *branch) Service() string { return b.policy.service }

// CountDrains implements inflight.DrainWatcher.
func (b *branch) CountDrains(delta int) {
	b.policy.mu.Lock()
	defer b.policy.mu.Unlock()
	b.drains += delta
	b.provider.Draining = b.drains > 0
	b.policy.reconcileAsyncLocked() // makes waiting calls pick again
}

// connect creates a connection, or reconnects an idle one.
func (b *branch) connect() {
	if b.link != nil {
		b.link.pickFirst.ExitIdle()
		return
	}
	lease, err := b.policy.source.Lend(b.peer.ID, b.peer.addresses, b.reconnect)
	if err != nil {
		b.policy.mu.Lock()
		b.setState(balancer.State{ConnectivityState: connectivity.TransientFailure})
		b.err = err
		b.policy.mu.Unlock()
		return
	}
	l := newLink(b, lease)
	b.policy.mu.Lock()
	b.link = l
	b.policy.mu.Unlock()
	b.dial()
}

// dial passes the peer's paths to the link, as the node's pool arranges them.
func (b *branch) dial() {
	t := b.peer
	t.addresses = b.link.lease.KeepPaths(t.addresses) // a direct connection stays open even if its relay is gone
	b.link.dial(t.endpoints(inflight.Endpoint{Generation: b.generation, Owner: b.owner(), Drains: b}))
}

// update applies the peer's entry in a new query order, and redials if its addresses changed.
func (b *branch) update(t peer) {
	addressesChanged := !slices.Equal(t.addresses, b.peer.addresses)
	b.policy.mu.Lock()
	b.peer = t
	if b.link == nil && b.provider.State() == balance.Down { // the pool may have a free slot now
		b.setState(balancer.State{ConnectivityState: connectivity.Idle})
	}
	b.policy.mu.Unlock()
	if b.link != nil && addressesChanged {
		b.dial()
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
			b.dial()
		}
	}()
}

// forgetFailure closes the connection unless it is ready. It is called when the peer has returned to the query order,
// so that the next call dials at once instead of waiting for a failed or hanging attempt.
func (b *branch) forgetFailure() {
	b.policy.mu.Lock()
	ready := b.provider.State() == balance.Ready
	b.policy.mu.Unlock()
	if !ready {
		b.disconnect()
	}
}

// disconnect closes the connection, if there is one.
func (b *branch) disconnect() {
	l := b.link
	if l == nil {
		return
	}
	b.policy.mu.Lock()
	b.link = nil
	b.setState(balancer.State{ConnectivityState: connectivity.Idle})
	b.policy.mu.Unlock()
	l.close()
}
