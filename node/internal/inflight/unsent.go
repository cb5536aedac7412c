package inflight

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Unsent is the trailer of a call that did not reach its backend or handler, so that the caller may
// send it to another provider.
const Unsent = "g2g-unsent"

// MarkUnsent lets the caller of an inbound call that has not run send it to another provider.
func MarkUnsent(stream grpc.ServerStream) { stream.SetTrailer(metadata.Pairs(Unsent, "true")) }

// IsUnsent reports whether a node has marked a call as unsent. Only the last value counts; see [RetractUnsent].
func IsUnsent(trailer metadata.MD) bool {
	values := trailer[Unsent]
	return len(values) > 0 && values[len(values)-1] == "true"
}

// RetractUnsent overrides an Unsent trailer that the handler of an inbound call has set, as a gateway does that passes
// on the trailers of another call. gRPC cannot remove a trailer. Nor can a wrapper intercept grpc.SetTrailer, because
// grpc.SetSendCompressor would reject the wrapper.
func RetractUnsent(ctx context.Context) {
	stream := grpc.ServerTransportStreamFromContext(ctx)
	if s, ok := stream.(interface{ Trailer() metadata.MD }); ok && len(s.Trailer()[Unsent]) > 0 {
		_ = stream.SetTrailer(metadata.Pairs(Unsent, "false")) // fails only if the call has ended
	}
}
