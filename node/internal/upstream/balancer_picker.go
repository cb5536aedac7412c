package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

var lastHeader = metadata.Pairs(inflight.Last, "true")

// Pick chooses the connection for a call. It does not allocate, except to present credentials.
func (p *policy) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	c := newCall(info)
	r, err := p.assign(c, info)
	if err != nil {
		c.release()
		return r, err
	}
	c.link.begin()
	c.presented = c.link.present(&r)
	r.Done = c.done
	if c.attempt != nil {
		c.attempt.Picked(c.link.peer)
	}
	return r, nil
}

// assign sets the link of a call, or returns why the call must wait or fail.
func (p *policy) assign(c *call, info balancer.PickInfo) (r balancer.PickResult, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	if p.awaitsReplacement(info.Ctx, now, c) {
		return r, balancer.ErrNoSubConnAvailable
	}

	a := c.attempt
	if a != nil {
		c.Refused = a.Refused
		c.Only = a.Only
		c.Standby = !a.Waits
		c.Waiting = a.Waiting
		if !a.Failed.IsZero() {
			c.Refused = append(slices.Clip(c.Refused), a.Failed)
		}
	} else if p.rules.State() != balance.Ready {
		// Without an attempt, nothing shows whether the call has waited before, so assume that it has.
		c.Waiting = now
	}

	d := p.rules.Pick(now, &c.Call)
	if d.Wait && inflight.DueWithin(info.Ctx, 2*balance.MaxHold) {
		// The deadline is near, so pick again without holding the call for more connections.
		c.Urgent = true
		d = p.rules.Pick(now, &c.Call)
	}
	p.followUp(now)

	d = p.hold(info.Ctx, now, c, d)
	if d.Wait {
		p.wakeAt(d.Until)
		if a != nil {
			a.Waiting = c.Waiting
		}
		return r, balancer.ErrNoSubConnAvailable
	}
	if d.Provider == nil {
		return r, p.failures()
	}

	b := p.branches[d.Provider.ID]
	if r, err = b.picker.Pick(info); err != nil {
		p.rules.Finish(now, &c.Call, balance.Unsent)
		return r, err
	}
	c.link = b.link

	if a != nil {
		// Let the caller know whether another provider is left, in case this one refuses the call.
		healthyLeft, unhealthyLeft := p.rules.Alternatives(d.Provider, a.Refused)
		a.Waiting = time.Time{}
		a.Observer = b
		a.Probe.Store(d.Provider.Ejected())
		a.More.Store(healthyLeft || unhealthyLeft)
		a.Last.Store(!healthyLeft)
		// The header makes a route wait longer for its backend. It would only slow down a call to a Go service.
		if !healthyLeft && (a.Forward != nil || b.peer.route) {
			r.Metadata = lastHeader
		}
	}
	return r, nil
}

// followUp starts the connections and the search that a pick has asked for. The caller holds p.mu.
func (p *policy) followUp(now time.Time) {
	if p.rules.Wants() {
		p.reconcileAsyncLocked()
	}
	if p.rules.NeedsMore(now) && now.Sub(p.widened) >= time.Second {
		p.widened = now
		p.source.Widen()
	}
}

// maxNamed limits the peers that an error names.
const maxNamed = 4

// failures returns an error that explains why no healthy peer is connected. The caller holds p.mu.
func (p *policy) failures() error {
	if p.none != nil {
		return p.none
	}
	var texts []string
	for _, b := range p.order {
		if !b.peer.Unhealthy {
			texts = append(texts, fmt.Sprintf("%s (%s): %v", b.peer.name, b.peer.ID.Short(), cmp.Or(b.err, errors.New("no connection"))))
		}
	}
	if more := len(texts) - maxNamed; more > 0 {
		texts = append(texts[:maxNamed], fmt.Sprintf("%d more", more))
	}
	return errors.New("no peer that serves this service is reachable: " + strings.Join(texts, "; "))
}

// A call is one attempt of gRPC, from its pick to its end.
type call struct {
	balance.Call
	attempt   *inflight.Attempt // nil on a connection without the node's dial options
	ctx       context.Context   //nolint:containedctx // of the call
	link      *link
	presented []byte // the credentials that it carries
	done      func(balancer.DoneInfo)
}

var freeCalls sync.Pool

// newCall returns a call from the pool. The caller must release it, either directly or through end.
func newCall(info balancer.PickInfo) *call {
	c, _ := freeCalls.Get().(*call)
	if c == nil {
		c = new(call)
		c.done = c.end // bound once, because a method value allocates
	}
	c.Method, c.ctx = info.FullMethodName, info.Ctx
	c.attempt = inflight.AttemptFrom(info.Ctx)
	return c
}

// release clears the call and returns it to the pool.
func (c *call) release() {
	*c = call{done: c.done}
	freeCalls.Put(c)
}

// end records the result. gRPC calls it once, also for a call that found the connection closed and was
// never sent, and before it picks a peer for a retry.
func (c *call) end(info balancer.DoneInfo) {
	defer c.release()
	now := time.Now()
	p := c.link.branch.policy
	outcome := c.outcome(info)
	c.link.end(now, info, c.presented)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.attempt != nil && outcome == balance.Unavailable {
		c.attempt.Failed = c.link.peer
	}
	refused := outcome == balance.Refused || outcome == balance.BackendDown
	if c.attempt != nil && refused && status.Code(info.Err) == codes.Unavailable {
		p.retryAfterSearch(now, c.attempt, c.link.peer)
	}
	if outcome != balance.Unsent {
		c.link.branch.outcomes.Add(now, c.reportedMethod(), inflight.CodeOf(c.ctx, c.Began(), info.Err))
	}
	if p.rules.Finish(now, &c.Call, outcome) {
		p.publish()
	}
}

// reportedMethod returns the method as the caller knows it, without the name of an application, or "" for a tunnel.
func (c *call) reportedMethod() string {
	if c.attempt != nil && c.attempt.Tunnel {
		return ""
	}
	if strings.Count(c.Method, "/") == 3 {
		return c.Method[1+strings.Index(c.Method[1:], "/"):]
	}
	return c.Method
}

// outcome classifies how the call ended. A call without an [inflight.Attempt] has no message counts, so if it works,
// it counts as a stream, whose duration is not used as a response time.
func (c *call) outcome(info balancer.DoneInfo) balance.Outcome {
	code := status.Code(info.Err)
	a := c.attempt
	if code == codes.Canceled && a != nil && !a.Tunnel && inflight.DueWithin(c.ctx, time.Since(c.Began())/4) {
		// A cancellation close to the deadline is a timeout: the client of a forward cancels the call when its own
		// deadline passes, which is just before the forward's timer fires.
		code = codes.DeadlineExceeded
	}

	// Headers can precede the work, so a unary call is silent until its response arrives.
	awaitsResponse := a != nil && !a.Tunnel && !a.Stream && a.Responses.Load() == 0
	silent := !info.BytesReceived || awaitsResponse
	switch {
	case !info.BytesSent, a != nil && a.Test, inflight.IsPaused(info.Trailer) && a != nil && a.Tunnel:
		return balance.Unsent
	case inflight.IsUnsent(info.Trailer) && code == codes.Unavailable && a != nil && a.Tunnel:
		return balance.BackendDown
	case inflight.IsUnsent(info.Trailer), code == codes.Unavailable && len(info.Trailer) == 0:
		// UNAVAILABLE without any trailer means a broken connection. If a server returns the code at once, its
		// trailer has at least a content type.
		return balance.Refused
	case code == codes.Unavailable:
		return balance.Unavailable
	case silent && code == codes.DeadlineExceeded:
		return balance.TimedOut
	case silent && code == codes.Canceled, !info.BytesReceived:
		return balance.Canceled
	case a != nil && a.Tunnel:
		return tunnelOutcome(code, a)
	case providerFault(code):
		return balance.Failed
	case a == nil, a.Stream, a.Requests.Load() > 1, a.Responses.Load() > 1:
		return balance.Streamed
	case code == codes.OK && a.Responses.Load() == 0: // a unary call that succeeds has one response
		return balance.Streamed
	case code == codes.OK:
		return balance.Succeeded
	}
	return balance.Answered
}

// tunnelOutcome classifies a tunnel by whether its backend replied, and otherwise by which side closed first.
func tunnelOutcome(code codes.Code, a *inflight.Attempt) balance.Outcome {
	switch {
	case a.Responses.Load() > 0:
		return balance.Streamed
	case a.BackendClosedFirst.Load(), code == codes.Aborted && !a.ClientClosed.Load(), providerFault(code):
		return balance.Failed
	case a.Requests.Load() > 0:
		return balance.Unanswered
	}
	return balance.Answered
}

// providerFault reports whether another provider might not have returned the code for the same request.
func providerFault(code codes.Code) bool {
	return code == codes.Unknown || code == codes.ResourceExhausted || code == codes.Unimplemented ||
		code == codes.Internal || code == codes.Unavailable || code == codes.DataLoss
}

// minConnect is how long a patient call waits for a connection even if its deadline is near. The dial of any
// other caller fails after this time.
const minConnect = time.Second

// hold revises the decision d for a call that got no provider, while no healthy provider is connected. The call waits
// for a silent provider only if the node expects that provider back. The wait ends before the call's deadline, so that
// the caller gets the reason instead of a timeout. The zero Decision fails the call. The caller holds p.mu.
func (p *policy) hold(ctx context.Context, now time.Time, c *call, d balance.Decision) balance.Decision {
	if d.Provider != nil || p.rules.State() == balance.Ready {
		return d
	}

	switch {
	case p.doubt.Awaited && c.attempt != nil:
		// A provider is expected back, so the call waits whatever d says.
	case p.doubt.LastResort:
		// Only unreachable providers are listed, and the call does not wait for them.
		return balance.Decision{}
	case !d.Wait || p.caller == patience.Impatient || c.attempt == nil:
		// Only the wait of a patient caller is limited here, and only an attempt records when the wait began.
		return d
	}

	if c.Waiting.IsZero() {
		c.Waiting = now
	}
	until := patience.HoldUntil(c.Waiting, inflight.Deadline(ctx))
	if earliestEnd := c.Waiting.Add(minConnect); !p.doubt.Awaited && until.Before(earliestEnd) {
		until = earliestEnd
	}
	if !now.Before(until) {
		return balance.Decision{}
	}

	if d.Until.IsZero() || until.Before(d.Until) {
		d.Until = until
	}
	d.Wait = true
	return d
}

// Alternative implements [patience.Owner].
func (b *branch) Alternative() pki.ID {
	p := b.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.order, func(other *branch) bool { return other.peer.ID != b.peer.ID && other.provider.Usable() })
	if i < 0 || p.doubt.LastResort {
		return pki.ID{}
	}
	return p.order[i].peer.ID
}

// Redial implements [patience.Owner].
func (b *branch) Redial() { b.reconnect() }

// owner returns the owner of the branch's connections, or nil unless the caller is patient.
func (b *branch) owner() patience.Owner {
	if b.policy.caller == patience.Impatient {
		return nil
	}
	return b
}
