package inflight

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// A Side says whether this node provides a service or calls it.
type Side int

// The sides.
const (
	Server Side = iota // a route or a Go service
	Client             // a forward
	sides
)

func (s Side) String() string { return [...]string{"server", "client"}[s] }

// A Rule admits the calls of one route, forward or Go service.
type Rule struct {
	tracker *Tracker
	side    Side
	service string
	stats   *serviceStats

	failures failureLog

	// Guarded by the tracker's lock.
	list      allow.List
	others    []allow.List // see SetAllow
	calls     map[*Call]struct{}
	recent    recentPeers // see RecentPeers
	outcomes  RecentCalls
	draining  bool
	announced time.Time // when the callers can be expected to know of the drain
	retired   bool
	drained   func() // set by Retire until it is called
}

// NewRule returns a rule for the peers that list allows. Rules with the same side and service
// share their statistics, which exist until the last of those rules has retired.
func (t *Tracker) NewRule(side Side, service string, list allow.List) *Rule {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := statsKey{side, service}
	if t.stats[key] == nil {
		t.stats[key] = &serviceStats{Stats: Stats{Side: side, Service: service}}
	}
	t.stats[key].rules++
	r := &Rule{tracker: t, side: side, service: service, stats: t.stats[key], list: list, calls: map[*Call]struct{}{}, recent: recentPeers{}}
	r.stats.latest = r
	return r
}

// Begin admits a tunnel that arrived on conn, or returns a status error. A forward passes the zero Member and uses
// [Call.SetPeer]. The tracker ends the call by calling abort, which must not block. The caller must call [Call.End].
func (r *Rule) Begin(ctx context.Context, conn *Conn, from pki.Member, abort func(*status.Status)) (*Call, error) {
	return r.BeginMethod(ctx, conn, from, "", abort)
}

// BeginMethod is like [Rule.Begin] for a call to a method, as the backend sees it. An empty method means a tunnel.
func (r *Rule) BeginMethod(ctx context.Context, conn *Conn, from pki.Member, method string, abort func(*status.Status)) (*Call, error) {
	t, peer := r.tracker, from.ID
	c := &Call{
		ctx: ctx, rule: r, conn: conn, method: method, peer: peer, lastPeer: peer, chain: from.Chain, began: time.Now(), abort: abort,
		by: r.side.party(), balancedTunnel: r.side == Server && method == "" && HasAlternative(ctx),
	}

	t.mu.Lock()
	r.stats.Calls++
	var why *status.Status
	if r.side == Server {
		c.Roles, why = r.authorize(ctx, conn, from, true)
	} else {
		// A forward has no provider yet, so SetPeer applies its allow list later.
		_, why = r.hold(ctx, conn, from, true)
	}
	if why == nil {
		why = status.Convert(r.checkCapacity(ctx, conn, peer, method))
	}

	if why != nil {
		now := time.Now()
		r.count(now, method, why.Code(), false)
		failure := c.failure(why.Code(), now.Sub(c.began))
		t.mu.Unlock()
		r.logFailure(failure)
		return nil, r.deny(peer, why)
	}

	r.add(c)
	t.mu.Unlock()

	conn.Enter()
	return c, nil
}

// add counts a call as running. The caller holds the lock.
func (r *Rule) add(c *Call) {
	r.calls[c] = struct{}{}
	c.conn.tracked[c] = struct{}{}
	r.countRunning(c, 1)
}

// remove undoes add. The caller holds the lock.
func (r *Rule) remove(c *Call) {
	delete(r.calls, c)
	delete(c.conn.tracked, c)
	r.countRunning(c, -1)
}

func (r *Rule) countRunning(c *Call, delta int) {
	t := r.tracker
	r.stats.Running += delta
	t.running[r.side] += delta
	if c.balancedTunnel {
		r.stats.BalancedTunnels += delta
	}
	if c.conn.kind == Paused {
		t.paused += delta
	}
	if usesLoopbackTunnel(c.conn, c.method) {
		t.loopbackTunnels += int64(delta)
	}
	if r.side == Server {
		t.byMember[c.peer] += delta
		if t.byMember[c.peer] == 0 {
			delete(t.byMember, c.peer)
		}
	}
}

// checkCapacity returns an error if the rule cannot take another call. A new call takes precedence over those whose
// caller may never return. The caller holds the lock.
func (r *Rule) checkCapacity(ctx context.Context, conn *Conn, peer pki.ID, method string) error {
	// A tunnel that continues is not new. It counts twice for a moment, until it has replaced its paused self.
	continues := r.side == Server && method == "" && Continues(ctx)
	factor := 1
	if continues {
		factor = 2
	}

	switch t := r.tracker; {
	case r.retired:
		return r.removed().Err()
	case !continues && r.drainRefuses(ctx, method):
		return r.errDraining()
	case r.side == Client && len(r.calls) >= MaxPerForward:
		return status.Errorf(codes.ResourceExhausted, reason.ForwardFormat, r.service, fmt.Sprintf("too many concurrent calls (maximum %d)", MaxPerForward))
	case r.side == Server && t.byMember[peer] >= factor*MaxPerMember && !t.displaceWaiting(peer):
		return status.Errorf(codes.ResourceExhausted, "%s: too many concurrent calls from one member (maximum %d)", r.service, MaxPerMember)
	case r.side == Server && t.running[Server] >= factor*MaxInbound && !t.displaceWaiting(pki.ID{}):
		return status.Errorf(codes.ResourceExhausted, "%s: the provider has too many concurrent calls (maximum %d)", r.service, MaxInbound)
	case r.side == Server && usesLoopbackTunnel(conn, method) && t.loopbackTunnels >= t.maxLoopbackTunnels():
		return status.Errorf(codes.ResourceExhausted,
			"%s: too many concurrent tunnels to this node's own routes (maximum %d); raise proxy.memory", r.service, t.maxLoopbackTunnels())
	}
	return nil
}

func usesLoopbackTunnel(conn *Conn, method string) bool { return conn.kind == Loopback && method == "" }

// maxLoopbackTunnels returns how many tunnels the node may have to its own routes. It pays for both ends of each, and with no
// network between them, their windows can fill faster than a memory check ends calls.
func (t *Tracker) maxLoopbackTunnels() int64 {
	const perTunnel = 80 << 10 // the smallest window, and a small buffer at each end
	memory := t.memory.Load()
	if memory == 0 || !t.config.OwnsHeap {
		return MaxPerMember
	}
	return memory / perTunnel
}

// Deny records that a forward has no other provider than peer, which its allow list excludes, and
// returns the error for the caller. The peer is zero if the list is empty.
func (r *Rule) Deny(peer pki.ID) error {
	r.tracker.mu.Lock()
	why := r.denial(r.tracker.Provider(peer))
	r.tracker.mu.Unlock()
	if why == nil {
		return status.Errorf(codes.Unavailable, reason.ForwardFormat, r.service, "the providers have just changed; try again")
	}
	return r.deny(peer, why)
}

// deny counts and reports a denial, unless it is temporary, and returns it as an error.
func (r *Rule) deny(peer pki.ID, why *status.Status) error {
	t := r.tracker
	if why.Code() != codes.PermissionDenied {
		return why.Err()
	}
	t.mu.Lock()
	r.stats.Denied++
	if r.side == Server {
		r.recent.note(peer, time.Now())
	}
	t.mu.Unlock()
	if t.config.Denied != nil {
		t.config.Denied(r.side, r.service, peer)
	}
	return why.Err()
}

// removed returns the status for the calls of a rule that has retired.
func (r *Rule) removed() *status.Status {
	return status.Newf(codes.Unavailable, "%s: the route or forward was removed", r.service)
}

// SetAllow replaces the allow list, and ends the calls in flight that it does not allow. If there are
// other lists, a peer must also pass one of them.
func (r *Rule) SetAllow(list allow.List, others ...allow.List) {
	r.tracker.mu.Lock()
	r.list, r.others = list, others
	denied := markDenied(r.calls)
	r.tracker.mu.Unlock()
	for _, end := range denied {
		end()
	}
}

// markDenied marks as aborted the calls that their rules do not allow, and returns a function for each that ends it
// and reports the denial. The caller holds the lock, and calls the functions after releasing it.
func markDenied(calls map[*Call]struct{}) (denied []func()) {
	for c := range calls {
		peer := c.peer
		why := c.denial()
		if why == nil {
			continue
		}
		if abort, ok := c.markAborted(why); ok {
			denied = append(denied, func() {
				abort()
				_ = c.rule.deny(peer, why)
			})
		}
	}
	return denied
}

// Retire refuses new calls, and ends those that are still in flight after grace. It calls drained,
// if that is not nil, once none is left. Calling Retire again can only shorten the grace period.
func (r *Rule) Retire(grace time.Duration, drained func()) {
	timer := time.AfterFunc(grace, r.abortAll)
	r.tracker.mu.Lock()
	if !r.retired {
		r.retired = true
		r.drained = func() {
			timer.Stop()
			if drained != nil {
				drained()
			}
		}
	}
	done := r.takeDrained()
	r.tracker.mu.Unlock()
	done()
}

// Drained reports whether the rule has retired and has no calls left.
func (r *Rule) Drained() bool {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	return r.retired && len(r.calls) == 0
}

// Running returns the number of calls in flight.
func (r *Rule) Running() int {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	return len(r.calls)
}

// abortAll ends all calls in flight, once the grace period of a retired rule is over.
func (r *Rule) abortAll() {
	var aborts []func()
	r.tracker.mu.Lock()
	for c := range r.calls {
		if abort, ok := c.markAborted(r.removed()); ok {
			aborts = append(aborts, abort)
		}
	}
	r.tracker.mu.Unlock()
	for _, abort := range aborts {
		abort()
	}
}

// takeDrained returns the callback of Retire if the rule has just drained, and releases the rule's statistics then.
// Otherwise, it returns a function that does nothing. The caller holds the lock, and calls the result after releasing
// it.
func (r *Rule) takeDrained() func() {
	drained := r.drained
	if drained == nil || len(r.calls) > 0 {
		return func() {}
	}
	r.drained = nil
	r.stats.rules--
	if r.stats.rules == 0 {
		r.stats.methods.Release(&r.tracker.series)
		delete(r.tracker.stats, statsKey{r.side, r.service})
	}
	return drained
}
