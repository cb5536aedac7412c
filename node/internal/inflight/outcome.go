package inflight

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// CodeOf returns the status code under which a call that began at the given time is counted. A client cancels its call
// when its own deadline passes, which is usually just before a node's timer fires, so such a cancellation is a timeout.
func CodeOf(ctx context.Context, began time.Time, err error) codes.Code {
	code := status.Code(err)
	if code == codes.Canceled && isDue(ctx, began) {
		return codes.DeadlineExceeded
	}
	return KnownCode(code)
}

// isDue reports whether the deadline of a call has passed, or is so near that it may have passed for the client.
func isDue(ctx context.Context, began time.Time) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) <= min(time.Since(began)/4, time.Second)
}

// Attribute records who is to blame if the call fails, and whether a backend has answered it. Without it, a failure is
// this node's. Only the goroutine that calls [Call.End] may call it.
func (c *Call) Attribute(by Party, answered bool) { c.by, c.answered = by, answered }

// blame returns who ended a call with code. The caller holds the lock.
func (c *Call) blame(code codes.Code) Party {
	gaveUp := code == codes.Canceled || code == codes.DeadlineExceeded
	switch {
	case c.aborted != nil:
		return c.rule.side.party()
	case gaveUp && (c.ctx.Err() != nil || isDue(c.ctx, c.began)):
		return ByClient
	}
	return c.by
}

// failure describes the call for the log. The caller holds the lock.
func (c *Call) failure(code codes.Code, took time.Duration) Failure {
	return Failure{Service: c.rule.service, Method: c.method, Peer: c.lastPeer, Code: code, Duration: took, By: c.blame(code)}
}

// count records a call that has ended. The caller holds the lock.
func (r *Rule) count(now time.Time, method string, code codes.Code, answered bool) {
	if code != codes.OK {
		r.stats.Errors[code]++
	}
	if method != "" {
		r.stats.methods.Add(&r.tracker.series, method, code, answered)
	}
	r.outcomes.Add(now, "", code) // a rule reports only its rate
}

// logFailure logs how a call ended, unless that is its normal end. The caller must not hold the lock.
func (r *Rule) logFailure(f Failure) {
	closedTunnel := f.Method == "" && f.Code == codes.Canceled
	if f.Code != codes.OK && !closedTunnel {
		r.tracker.logFailure(&r.failures, f)
	}
}

// MostlyErrors reports whether most of the rule's recent calls had an error.
func (r *Rule) MostlyErrors() bool {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	return r.outcomes.Summary(time.Now()).MostlyErrors()
}
