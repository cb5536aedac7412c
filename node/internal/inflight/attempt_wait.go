package inflight

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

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
