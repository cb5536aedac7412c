package inflight

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/patience"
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

// progress is how far an attempt has got. It starts over if gRPC retries the call by itself.
type progress struct {
	handed atomic.Bool
	heard  atomic.Bool
	ended  atomic.Bool
	unsent atomic.Bool
	plain  atomic.Bool

	encoding atomic.Pointer[string] // of the response; nil if it has none

	// header, if not nil, gets a value once the response's header is recorded. gRPC returns the header to
	// the caller before it reports it here.
	header chan struct{}
}

// Handed reports whether the request headers were handed to a connection.
func (a *Attempt) Handed() bool { return a.handed.Load() }

// Heard reports whether headers or trailers have arrived.
func (a *Attempt) Heard() bool { return a.heard.Load() }

// Ended reports whether trailers have arrived.
func (a *Attempt) Ended() bool { return a.ended.Load() }

// Unsent reports whether a node has answered with the trailer [Unsent].
func (a *Attempt) Unsent() bool { return a.unsent.Load() }

// Uncompressed reports whether the latest message of the response is not compressed.
func (a *Attempt) Uncompressed() bool { return a.plain.Load() }

// WatchEncoding must precede a call for which [Attempt.ResponseEncoding] is needed.
func (a *Attempt) WatchEncoding() { a.header = make(chan struct{}, 1) }

// ResponseEncoding returns the encoding of a response whose header has arrived, or "" if it has none. It blocks until
// that is recorded.
func (a *Attempt) ResponseEncoding(ctx context.Context) string {
	if a.handed.Load() && !a.heard.Load() { // a connection without the stats handler sets neither
		select {
		case <-a.header:
		case <-ctx.Done():
		}
	}
	if name := a.encoding.Load(); name != nil {
		return *name
	}
	return ""
}

// StatsHandler records the progress of attempts, so every connection for them needs it. It ignores other calls.
type StatsHandler struct{}

// HandleRPC records the progress of an attempt.
func (StatsHandler) HandleRPC(ctx context.Context, event stats.RPCStats) {
	a := AttemptFrom(ctx)
	if a == nil {
		return
	}

	switch event := event.(type) {
	case *stats.Begin: // gRPC starts an attempt, perhaps a retry
		a.handed.Store(false)
		a.heard.Store(false)
		a.ended.Store(false)
		a.unsent.Store(false)
		a.Requests.Store(0)
	case *stats.OutHeader:
		a.handed.Store(true)
	case *stats.InHeader:
		if event.Compression != "" && event.Compression != encoding.Identity {
			a.encoding.Store(&event.Compression)
		}
		a.noteAnswer()
		base.TrySend(a.header, struct{}{})
	case *stats.OutPayload:
		a.Sent(event.Length)
	case *stats.InPayload:
		a.Received(event.Length)
		a.plain.Store(event.CompressedLength == event.Length)
	case *stats.InTrailer:
		a.unsent.Store(!a.Backend && IsUnsent(event.Trailer)) // only a node is believed
		a.ended.Store(true)
		a.noteAnswer()
	}
}

// TagRPC does nothing.
func (StatsHandler) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// TagConn does nothing.
func (StatsHandler) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn does nothing.
func (StatsHandler) HandleConn(context.Context, stats.ConnStats) {}

// noteAnswer records that headers or trailers have arrived.
func (a *Attempt) noteAnswer() {
	isFirst := !a.heard.Swap(true)
	if isFirst && !a.Unsent() && a.Forward != nil {
		a.Forward.PathWorks()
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

// Unseen reports whether a call that failed with err cannot have been processed.
//
// gRPC retries a call by itself if it is certain that the other end has not processed it: the call
// was never written, or the stream was refused or was above the limit of a GOAWAY (RFC 9113, section
// 8.7). Only its last try therefore counts. That is unseen if it got no connection, or if it
// received nothing and was refused. Any other may have been processed, unless a node answered it with
// the trailer [Unsent].
func (a *Attempt) Unseen(err error) bool {
	noConnection := status.Code(err) == codes.Unavailable && !a.Handed()
	return noConnection || a.wasRefused(err)
}

// wasRefused reports whether a peer was reached, but did not pass the call on.
func (a *Attempt) wasRefused(err error) bool {
	if err == nil || !a.Handed() {
		return false
	}
	if a.Unsent() {
		return true
	}
	return !a.Heard() && base.StreamRefused(err)
}

// Answered reports whether the backend has answered an attempt that ended with err, which may be nil.
func (a *Attempt) Answered(err error) bool {
	if err == nil {
		return true
	}

	// Trailers alone can also come from a route, when the call's deadline passes before the backend has answered.
	code := status.Code(err)
	gaveUp := code == codes.Canceled || code == codes.DeadlineExceeded
	onlyTrailers := a.Ended() && a.Responses.Load() == 0
	expired := gaveUp && onlyTrailers
	return a.Heard() && !a.Unsent() && !expired
}

// HitOwnLimit reports whether a limit of this node has ended the attempt with err.
func (a *Attempt) HitOwnLimit(err error) bool {
	_, tooLarge := errors.AsType[SizeError](err)
	exhaustedHere := status.Code(err) == codes.ResourceExhausted && !a.Ended()
	return tooLarge || exhaustedHere
}

// A SizeError reports a message that exceeds proxy.max_message.
type SizeError struct {
	Size     int // 0 if gRPC has rejected the message, and so has not revealed its size
	Limit    int
	Response bool // the message is not a request
	AtRoute  bool // the limit is that of the provider's node
}

func (e SizeError) Error() string { return e.GRPCStatus().Err().Error() }

// GRPCStatus returns the status for the caller.
func (e SizeError) GRPCStatus() *status.Status {
	message := "request"
	if e.Response {
		message = "response"
	}
	if e.Size > 0 {
		message += fmt.Sprintf(" of %d bytes", e.Size)
	}

	node := "caller"
	if e.AtRoute {
		node = "provider"
	}
	return status.Newf(codes.ResourceExhausted,
		"g2g refused a %s because it exceeds the limit of %s on the %s's node; raise proxy.max_message on both nodes",
		message, config.Bytes(e.Limit), node)
}

const (
	// maxTries limits the peers that a call is offered to. gRPC's retries have the same limit.
	maxTries = 5

	// maxTunnelTries replaces it for a tunnel, because a TCP route whose backend is down may still be advertised.
	maxTunnelTries = 64
)

// Refusals lists the peers that have refused a call.
type Refusals []pki.ID

// Add adds the peer of a refused attempt, and reports whether another peer may be tried. If the peer is
// already listed, no other is left, because the balancer repeats a peer only then.
func (r *Refusals) Add(a *Attempt, providers int) bool {
	peer := a.Peer()
	if peer.IsZero() || slices.Contains(*r, peer) {
		return false
	}
	*r = append(*r, peer)

	limit := maxTries
	if a.Tunnel {
		limit = maxTunnelTries
	}
	return len(*r) < limit && (len(*r) < providers || a.More.Load())
}

// Deadline returns the deadline of a call or a dial, or the zero time.
func Deadline(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	if a := AttemptFrom(ctx); a != nil {
		return a.DialDeadline
	}
	return time.Time{}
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

// AwaitConnection connects, and reports whether that succeeded before ctx ended.
func AwaitConnection(ctx context.Context, conn *grpc.ClientConn) bool {
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return true
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		case connectivity.Idle:
			conn.Connect()
		case connectivity.Connecting:
		}
		if !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// An Endpoint is what the pool must know to connect to a provider's address. Only the node's resolver attaches one, so
// an address that a member advertises cannot supply any of it. gRPC reconnects if it changes, so all of its fields must
// be comparable.
type Endpoint struct {
	Peer       pki.ID         // the node that must be at the address
	Generation int            // changed to force a new connection
	Owner      patience.Owner // nil unless the caller is patient
	Drains     DrainWatcher   // may be nil
	Loopback   OwnRoutes      // nil unless the provider is the node itself
}

// An OwnRoutes connects to the node's own routes. Its connections stay in memory, so they have no TLS handshake.
type OwnRoutes interface {
	DialLoopback(context.Context) (net.Conn, error)
}

type endpointKey struct{}

// At returns a resolver address that carries e.
func (e Endpoint) At(address string) resolver.Address {
	return resolver.Address{Addr: address, Attributes: attributes.New(endpointKey{}, e)}
}

// EndpointOf returns the endpoint among the attributes of an address.
func EndpointOf(a *attributes.Attributes) (Endpoint, bool) {
	e, ok := a.Value(endpointKey{}).(Endpoint)
	return e, ok
}

// DialingEndpoint returns the endpoint that gRPC is connecting to in a dial or a handshake, or the zero value.
func DialingEndpoint(ctx context.Context) Endpoint {
	e, _ := EndpointOf(credentials.ClientHandshakeInfoFromContext(ctx).Attributes)
	return e
}
