package inflight

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Unsent is the trailer of a call that did not reach its backend or handler, so that the caller may
// send it to another provider. The report is explicit because a missing acknowledgment would prove nothing: it can
// be lost.
const Unsent = "g2g-unsent"

// MarkUnsent lets the caller of an inbound call that has not run send it to another provider.
func MarkUnsent(stream grpc.ServerStream) { stream.SetTrailer(metadata.Pairs(Unsent, "true")) }

// handled is the trailer of a call whose handler has run. It overrides Unsent, which a gateway may pass on with the trailers
// of another call. gRPC cannot remove a trailer. Nor can a wrapper intercept grpc.SetTrailer, because grpc.SetSendCompressor
// would reject the wrapper.
const handled = "g2g-handled"

var handledTrailer = metadata.Pairs(handled, "true")

// MarkHandled keeps the caller of an inbound call from sending it to another provider. Call it before the handler, because
// gRPC can send the trailers while that runs.
func MarkHandled(stream grpc.ServerStream) { stream.SetTrailer(handledTrailer) }

// IsUnsent reports whether the trailers of a call show that it has not run.
func IsUnsent(trailer metadata.MD) bool {
	return len(trailer[Unsent]) > 0 && len(trailer[handled]) == 0
}

// Last is the request header of a call whose caller has no other healthy provider to try.
const Last = "g2g-last"

// HasAlternative reports whether the inbound call of ctx lacks the header [Last].
func HasAlternative(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, Last)) == 0
}
