package attempt

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// A backend may have run a call whatever its trailers say, so only a node can declare the call unsent.
func TestOnlyANodeDeclaresACallUnsent(t *testing.T) {
	for _, backend := range []bool{false, true} {
		a := &Attempt{Backend: backend}
		ctx := NewContext(t.Context(), a)
		StatsHandler{}.HandleRPC(ctx, &stats.OutHeader{})
		StatsHandler{}.HandleRPC(ctx, &stats.InTrailer{Trailer: metadata.Pairs(inflight.Unsent, "true")})
		if got := a.Unseen(status.Error(codes.Unavailable, "no")); got == backend {
			t.Errorf("from a backend: %t; got Unseen = %t, want %t", backend, got, !backend)
		}
	}
}
