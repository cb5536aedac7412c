package inflight

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// A backend may have run a call whatever its trailers say, so only a node can declare the call unsent.
func TestOnlyANodeDeclaresACallUnsent(t *testing.T) {
	for _, backend := range []bool{false, true} {
		a := &Attempt{Backend: backend}
		ctx := WithAttempt(t.Context(), a)
		StatsHandler{}.HandleRPC(ctx, &stats.OutHeader{})
		StatsHandler{}.HandleRPC(ctx, &stats.InTrailer{Trailer: metadata.Pairs(Unsent, "true")})
		if got := a.Unseen(status.Error(codes.Unavailable, "no")); got == backend {
			t.Errorf("from a backend: %t; got Unseen = %t, want %t", backend, got, !backend)
		}
	}
}
