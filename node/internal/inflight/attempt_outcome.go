package inflight

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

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
