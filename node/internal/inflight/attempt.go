package inflight

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/pki"
)

// Last is the request header of a call whose caller has no other healthy provider to try.
const Last = "g2g-last"

// HasAlternative reports whether the inbound call of ctx lacks the header [Last].
func HasAlternative(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, Last)) == 0
}

type dialDeadlineKey struct{}

// TunnelContext returns the context of a tunnel that outlives its dial. [Deadline] sees the dial's deadline in it.
func TunnelContext(dial context.Context) (context.Context, context.CancelFunc) {
	deadline, _ := dial.Deadline()
	return context.WithCancel(context.WithValue(context.Background(), dialDeadlineKey{}, deadline))
}

// WithDialDeadline returns a context in which [Deadline] is no later than the given time. It does not end then.
func WithDialDeadline(ctx context.Context, deadline time.Time) context.Context {
	if earlier := Deadline(ctx); !earlier.IsZero() && earlier.Before(deadline) {
		return ctx
	}
	return context.WithValue(ctx, dialDeadlineKey{}, deadline)
}

// Deadline returns the deadline of a call or a dial, or the zero time.
func Deadline(ctx context.Context) time.Time {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline, _ = ctx.Value(dialDeadlineKey{}).(time.Time)
	}
	return deadline
}

// DueWithin reports whether a call or a dial has less than the given time left.
func DueWithin(ctx context.Context, d time.Duration) bool {
	deadline := Deadline(ctx)
	return !deadline.IsZero() && time.Until(deadline) < d
}

// WaitsForReady reports whether a call with these options waits for a connection instead of failing.
func WaitsForReady(opts []grpc.CallOption) bool {
	return slices.Contains(opts, grpc.WaitForReady(true))
}

type restartKey struct{}

// WithRestart returns the context of a call that may be repeated until it has a response. The node calls restart
// if the call is stuck on a connection that it has replaced. That can race with the response.
func WithRestart(ctx context.Context, restart func()) context.Context {
	return context.WithValue(ctx, restartKey{}, restart)
}

// Restart returns the function that [WithRestart] has set, or nil.
func Restart(ctx context.Context) func() {
	restart, _ := ctx.Value(restartKey{}).(func())
	return restart
}

// AttemptKey is the context key of an *Attempt.
type AttemptKey struct{}

// An Attempt holds what the balancer and a caller that fails over share about one try of a call.
type Attempt struct {
	Refused   []pki.ID // the peers that have refused the call
	Forwarded bool     // the call came through a forward
	Waits     bool     // the call waits for a healthy provider instead of trying unhealthy ones
	Stream    bool     // the method is known not to be unary
	Tunnel    bool
	Test      bool // the call only tests the path, so its result does not affect balancing

	// The caller counts the messages. An empty one in a tunnel is a half-close instead.
	Requests, Responses              atomic.Int64
	ClientClosed, BackendClosedFirst atomic.Bool

	Last  atomic.Bool // set by the balancer: no other healthy provider is left
	More  atomic.Bool // set by the balancer: another attempt could have another result
	Probe atomic.Bool // set by the balancer: the peer is ejected until it responds

	// The balancer sets these under its lock.
	Waiting  time.Time // since when the call has waited for a provider
	Failed   pki.ID    // the peer that a retry by gRPC should avoid
	Observer Observer  // of the chosen peer
}

// An Observer is the balancer's record of a peer. It learns of what happens before an attempt ends.
type Observer interface {
	// Observe counts a call within a whole gRPC connection, like [Call.Record].
	Observe(tunnelMethod string, event Event)

	// Responded records that a probe has succeeded.
	Responded()
}

// Responded records that the backend has accepted a tunnel or sent a message.
func (a *Attempt) Responded() {
	if a.Probe.Load() && a.Probe.Swap(false) { // the load spares most messages an atomic write
		a.Observer.Responded()
	}
}

// Sent records a request message of the given size.
func (a *Attempt) Sent(size int) {
	if a.Tunnel && size == 0 {
		a.ClientClosed.Store(true)
	} else {
		a.Requests.Add(1)
	}
}

// Received records a response message of the given size.
func (a *Attempt) Received(size int) {
	if a.Tunnel && size == 0 {
		a.BackendClosedFirst.Store(!a.ClientClosed.Load())
	} else {
		a.Responses.Add(1)
		a.Responded()
	}
}
