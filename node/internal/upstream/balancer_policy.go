package upstream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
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

// refusalPause is the least time between the searches that one provider causes by failing calls while it looks healthy.
const refusalPause = 15 * time.Second

// A replacement is the state of a policy's searches for a provider beyond the view. Each loss of the last provider causes
// one search, so the calls to a service that stays without providers do not wait.
//
// The policy detects the loss, because it learns of a drain or a closed connection seconds before the view does.
type replacement struct {
	request        func()    // asks the resolver for a search, without blocking
	started, ended int       // searches
	since          time.Time // when the last one started
	armed          bool      // a provider could take calls since the last search started
}

func (r *replacement) running() bool { return r.started > r.ended }

// offers reports whether the provider is in the query order, healthy, reachable and not draining. The caller holds
// policy.mu.
func (b *branch) offers() bool {
	return b.provider.Usable() && !b.provider.Draining && !b.policy.doubt.LastResort
}

// seekReplacement starts a search if the last provider has just been lost, not counting those that have refused a call.
// It reports whether none is left and a search is running. The caller holds p.mu.
func (p *policy) seekReplacement(now time.Time, refused []pki.ID) bool {
	if p.source == nil || !p.source.Partial() {
		return false
	}

	r := &p.replacement
	left := false
	for _, b := range p.order {
		if b.offers() && !b.provider.Ejected() && !slices.Contains(refused, b.peer.ID) {
			left = true
			r.armed = r.armed || now.Sub(b.causedSearch) >= refusalPause
			if r.armed {
				break
			}
		}
	}
	if left {
		return false
	}

	if r.armed && !r.running() {
		for _, b := range p.order {
			if b.offers() {
				b.causedSearch = now
			}
		}
		r.armed = false
		r.started++
		r.since = now
		r.request()
	}
	return r.running()
}

// awaitsReplacement reports whether a call must wait for a search. The wait ends before the call's deadline, so that the
// caller gets the reason instead of a timeout. The caller holds p.mu.
func (p *policy) awaitsReplacement(ctx context.Context, now time.Time, c *call) bool {
	var refused []pki.ID
	if c.attempt != nil {
		refused = c.attempt.Refused
	}
	if !p.seekReplacement(now, refused) {
		return false
	}

	until := patience.HoldUntil(p.replacement.since, inflight.Deadline(ctx))
	if !now.Before(until) {
		return false
	}
	p.wakeAt(until)
	return true
}

// retryAfterSearch lets a call that its last provider has refused be repeated, if a search may find another. The caller
// holds p.mu.
func (p *policy) retryAfterSearch(now time.Time, a *inflight.Attempt, refusing pki.ID) {
	if p.seekReplacement(now, append(slices.Clip(a.Refused), refusing)) {
		a.More.Store(true)
	}
}
