package proxy

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// A reach records whether a call may have reached the peer or backend that it was for.
//
// gRPC retries a call by itself if it is certain that the other end has not processed it: the call
// was never written, or the stream was refused or was above the limit of a GOAWAY (RFC 9113, section
// 8.7). Only the last attempt therefore counts. It is unseen if it got no connection, or if it
// received nothing and ended with one of the refusals. Any other attempt may have been processed,
// unless a node answered it with the trailer inflight.Unsent.
type reach struct {
	inflight.Attempt
	handed atomic.Bool // the request headers were handed to a connection
	heard  atomic.Bool // headers or trailers have arrived
	ended  atomic.Bool // trailers have arrived
	unsent atomic.Bool // the trailers include inflight.Unsent
	denied atomic.Bool // the forward's allow list excludes the chosen peer
	plain  atomic.Bool // the latest message of the response is not compressed

	encoding atomic.Pointer[string] // of the response; nil if it has none

	// header, if not nil, gets a value once the response's header is recorded. gRPC returns the header to
	// the caller before it reports it here.
	header chan struct{}

	peer    atomic.Pointer[pki.ID] // of the last attempt, if a balancer chose one
	call    *inflight.Call         // of a forward; nil otherwise
	up      *upstream              // of a forward's call; nil otherwise
	backend bool                   // the call goes to a route's backend, so no peer is chosen
}

type reachKey struct{}

// watch returns a context whose calls report to r.
func (r *reach) watch(ctx context.Context) context.Context {
	if ctx = context.WithValue(ctx, reachKey{}, r); r.backend {
		return ctx
	}
	return client.WithPicked(context.WithValue(ctx, inflight.AttemptKey{}, &r.Attempt), r.picked)
}

// refusals are gRPC's error messages for a stream that the other end did not process.
var refusals = []string{
	"stream terminated by RST_STREAM with error code: REFUSED_STREAM",
	"the stream is rejected because server is draining the connection",
	"the connection is draining",
}

// picked records the peer that the balancer chose for one of gRPC's attempts. It checks the forward's allow list
// again, because a reload may have excluded the peer just before.
func (r *reach) picked(peer pki.ID) {
	r.peer.Store(&peer)
	if r.call != nil && r.call.SetVerifiedPeer(peer, r.up.chainOf(peer)) != nil {
		r.denied.Store(true)
	}
}

// unseen reports whether a call that failed with err cannot have been processed.
func (r *reach) unseen(err error) bool {
	noConnection := status.Code(err) == codes.Unavailable && !r.handed.Load()
	return noConnection || r.refused(err)
}

// refused reports whether a peer was reached, but did not pass the call on.
func (r *reach) refused(err error) bool {
	if err == nil || !r.handed.Load() {
		return false
	}
	if r.unsent.Load() {
		return true
	}
	s := status.Convert(err)
	return s.Code() == codes.Unavailable && !r.heard.Load() && slices.Contains(refusals, s.Message())
}

// attribute tells a call who is to blame if this attempt, which ended with err, is its last.
func (r *reach) attribute(call *inflight.Call, err error) {
	if err == nil {
		call.Attribute(inflight.ByBackend, true)
		return
	}
	// Trailers alone can also come from a route, when the call's deadline passes before the backend has answered.
	code := status.Code(err)
	gaveUp := code == codes.Canceled || code == codes.DeadlineExceeded
	onlyTrailers := r.ended.Load() && r.Responses.Load() == 0
	expired := gaveUp && onlyTrailers
	answered := r.heard.Load() && !r.unsent.Load() && !expired
	call.Attribute(r.blame(err), answered)
}

// blame returns who has ended an attempt with err, unless the client did.
func (r *reach) blame(err error) inflight.Party {
	_, tooLarge := errors.AsType[sizeError](err)
	exhaustedHere := status.Code(err) == codes.ResourceExhausted && !r.ended.Load()
	ownLimit := tooLarge || exhaustedHere
	switch {
	case r.backend && ownLimit:
		return inflight.ByRoute
	case r.backend:
		return inflight.ByBackend
	case ownLimit, r.denied.Load():
		return inflight.ByForward
	case r.unsent.Load():
		return inflight.ByRoute
	case r.ended.Load():
		return inflight.ByProvider
	case !r.handed.Load() && len(r.up.providers()) == 0:
		return inflight.ByForward
	}
	return inflight.ByNetwork
}

// allowed returns an error if the allow list excludes the chosen peer, which then must not get the call's messages. In
// that case, picked has already aborted the call.
func (r *reach) allowed() error {
	if r.denied.Load() {
		return status.Error(codes.PermissionDenied, "the provider is not allowed")
	}
	return nil
}

// verify checks the forward's allow list against the chain that the peer presented in the handshake of conn. It
// applies only to a connection that all callers of one peer share, for which the node may know another chain of that
// peer, or none.
func (r *reach) verify(conn grpc.ClientConnInterface, stream grpc.ClientStream) error {
	shared, ok := conn.(interface {
		ChainOf(context.Context) (pki.Chain, bool)
	})
	if !ok {
		return nil
	}
	chain, open := shared.ChainOf(stream.Context())
	if !open {
		return status.Error(codes.Unavailable, "the connection was closed")
	}
	return r.call.SetVerifiedPeer(*r.peer.Load(), chain)
}

// responseEncoding returns the encoding of a response whose header has arrived, or "" if it has none. It blocks until
// that is recorded.
func (r *reach) responseEncoding(ctx context.Context) string {
	if r.handed.Load() && !r.heard.Load() { // a connection without the stats handler sets neither
		select {
		case <-r.header:
		case <-ctx.Done():
		}
	}
	if name := r.encoding.Load(); name != nil {
		return *name
	}
	return ""
}

// addPeerID adds the ID of the peer that may have seen the call to md, and returns md.
func (r *reach) addPeerID(md metadata.MD) metadata.MD {
	if id := r.peer.Load(); id != nil && r.handed.Load() {
		md[PeerID] = []string{id.String()}
	}
	return md
}

// maxTries limits the peers that a call is offered to. gRPC's retries have the same limit.
const maxTries = 5

// tries lists the peers that refused a call.
type tries []pki.ID

// recordRefusal adds the peer of a refused attempt, and reports whether another peer may be tried. If the peer is
// already listed, no other is left, because the balancer repeats a peer only then.
func (t *tries) recordRefusal(seen *reach, providers int) bool {
	peer := seen.peer.Load()
	if peer == nil || slices.Contains(*t, *peer) {
		return false
	}
	*t = append(*t, *peer)
	return len(*t) < maxTries && (len(*t) < providers || seen.More.Load())
}

// Reach returns the stats handler that every connection for proxied calls needs. It ignores other calls.
func Reach() stats.Handler { return watch{} }

type watch struct{}

// HandleRPC records the progress of an attempt.
func (watch) HandleRPC(ctx context.Context, event stats.RPCStats) {
	r, ok := ctx.Value(reachKey{}).(*reach)
	if !ok {
		return
	}
	switch event := event.(type) {
	case *stats.Begin: // gRPC starts an attempt, perhaps a retry
		r.handed.Store(false)
		r.heard.Store(false)
		r.ended.Store(false)
		r.unsent.Store(false)
		r.Requests.Store(0)
	case *stats.OutHeader:
		r.handed.Store(true)
	case *stats.InHeader:
		if event.Compression != "" && event.Compression != encoding.Identity {
			r.encoding.Store(&event.Compression)
		}
		r.answered()
		chans.TrySend(r.header, struct{}{})
	case *stats.OutPayload:
		r.Sent(event.Length)
	case *stats.InPayload:
		r.Received(event.Length)
		r.plain.Store(event.CompressedLength == event.Length)
	case *stats.InTrailer:
		r.unsent.Store(inflight.IsUnsent(event.Trailer))
		r.ended.Store(true)
		r.answered()
	}
}

// answered records that headers or trailers have arrived. Unless they are a refusal, the first of them proves that the
// forward's path works, so its remembered failure is cleared.
func (r *reach) answered() {
	if !r.heard.Swap(true) && !r.unsent.Load() && r.up != nil && r.up.failure.Load() != nil {
		r.up.failure.Store(nil)
	}
}

// TagRPC does nothing.
func (watch) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// TagConn does nothing.
func (watch) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn does nothing.
func (watch) HandleConn(context.Context, stats.ConnStats) {}
