package cli

import (
	"context"
	"time"
)

// RetryInterval is the delay between attempts to reach a node that is not running.
const RetryInterval = 200 * time.Millisecond

// Pause sleeps for d, or until ctx is done.
func Pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
