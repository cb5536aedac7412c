package inflight

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

// An Attempt is one try of a call. The zero value is for a program's unary call.
type Attempt struct {
	// The caller sets these before the call.
	Refused  Refusals
	Only     pki.ID  // if it is not zero, the provider at which the call continues a paused tunnel
	Forward  Forward // nil unless the call came through a forward
	Waits    bool    // the call waits for a healthy provider instead of trying unhealthy ones
	Stream   bool    // the method is known not to be unary
	Tunnel   bool
	Holdable bool // it is a tunnel whose connection carries no other service; see Hold
	Test     bool // the call only tests the path, so its result does not affect balancing
	Backend  bool // the call goes to a route's backend, so no peer is chosen

	// DialDeadline is when a tunnel must be open. Its context cannot have that deadline, because the tunnel outlives it.
	DialDeadline time.Time

	// Restart is set if the call may be repeated until it has a response. The node calls it if the call is stuck on a
	// connection that it has replaced. That can race with the response.
	Restart func()

	Last  atomic.Bool // set by the balancer: no other healthy provider is left
	More  atomic.Bool // set by the balancer: another attempt could have another result
	Probe atomic.Bool // set by the balancer: the peer is ejected until it responds

	// The balancer sets these under its lock.
	Waiting  time.Time    // since when the call has waited for a provider
	Failed   pki.ID       // the peer that a retry by gRPC should avoid
	Observer PeerObserver // of the chosen peer

	// [StatsHandler] counts the messages. An empty one in a tunnel is a half-close instead.
	Requests, Responses              atomic.Int64
	ClientClosed, BackendClosedFirst atomic.Bool

	peer   atomic.Pointer[pki.ID] // nil until one is chosen
	denied atomic.Bool            // the forward does not accept it
	progress
}

// A Forward is the forward that a call came through.
type Forward interface {
	// Accepts reports whether the chosen peer may get the call. If not, it has aborted the call.
	Accepts(peer pki.ID) bool

	// PathWorks is called when the peer first answers, unless it refuses the call.
	PathWorks()
}

// A PeerObserver is the balancer's record of a peer. It learns of what happens before an attempt ends.
type PeerObserver interface {
	// Observe counts a call within a whole gRPC connection, like [Call.Record].
	Observe(tunnelMethod string, event Event)

	// Responded records that a probe has succeeded.
	Responded()
}

type contextKey struct{}

// WithAttempt returns a context whose call reports to a.
func WithAttempt(ctx context.Context, a *Attempt) context.Context {
	return context.WithValue(ctx, contextKey{}, a)
}

// AttemptFrom returns the attempt of a call, or nil.
func AttemptFrom(ctx context.Context) *Attempt {
	a, _ := ctx.Value(contextKey{}).(*Attempt)
	return a
}

// Picked records the chosen peer. If gRPC retries the call by itself, the last peer counts.
func (a *Attempt) Picked(peer pki.ID) {
	a.peer.Store(&peer)
	if a.Forward != nil && !a.Forward.Accepts(peer) {
		a.denied.Store(true)
	}
}

// Peer returns the chosen peer, or the zero ID.
func (a *Attempt) Peer() pki.ID {
	if peer := a.peer.Load(); peer != nil {
		return *peer
	}
	return pki.ID{}
}

// CheckAllowed returns an error if the forward does not accept the chosen peer, which then must not get the call's messages.
func (a *Attempt) CheckAllowed() error {
	if a.denied.Load() {
		return status.Error(codes.PermissionDenied, "the provider is not allowed")
	}
	return nil
}

// Responded records that the backend has accepted a tunnel or sent a message.
func (a *Attempt) Responded() {
	if a.Probe.Load() && a.Probe.Swap(false) { // the load spares most messages an atomic write
		a.Observer.Responded()
	}
}
