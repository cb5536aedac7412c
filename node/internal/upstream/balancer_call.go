package upstream

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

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
