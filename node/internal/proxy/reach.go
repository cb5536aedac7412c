package proxy

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// A reach is an attempt of a call through a forward.
type reach struct {
	attempt.Attempt
	call *inflight.Call
	up   *upstream
}

func (u *upstream) newAttempt(call *inflight.Call) *reach {
	r := &reach{call: call, up: u}
	r.Forward = r
	return r
}

// Accepts implements [attempt.Forward]. It checks the allow list again, because a reload may have excluded the peer
// just before the balancer chose it.
func (r *reach) Accepts(peer pki.ID) bool {
	return r.call.SetVerifiedPeer(peer, r.up.chainOf(peer)) == nil
}

// PathWorks implements [attempt.Forward]. It clears the remembered failure.
func (r *reach) PathWorks() {
	if r.up.failure.Load() != nil { // spares most calls an atomic write
		r.up.failure.Store(nil)
	}
}

// attribute records in the call who is to blame if this attempt, which ended with err, is its last.
func (r *reach) attribute(err error) { r.call.Attribute(r.blame(err), r.Answered(err)) }

// blame returns who has ended an attempt with err, unless the client did.
func (r *reach) blame(err error) inflight.Party {
	switch {
	case err == nil:
		return inflight.ByBackend
	case r.HitOwnLimit(err), r.CheckAllowed() != nil:
		return inflight.ByForward
	case r.Unsent():
		return inflight.ByRoute
	case r.Ended():
		return inflight.ByProvider
	case !r.Handed() && len(r.up.providers()) == 0:
		return inflight.ByForward
	}
	return inflight.ByNetwork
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
	return r.call.SetVerifiedPeer(r.Peer(), chain)
}
