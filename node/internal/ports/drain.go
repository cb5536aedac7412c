package ports

import (
	"context"
	"time"
)

const (
	// quietTime is how long a server must have had no calls before it is stopped without waiting for
	// its peers to disconnect. A peer that hangs never does.
	quietTime = time.Second
	drainPoll = quietTime / 10
)

// A Server is a gRPC server or a set of forwards.
type Server interface {
	GracefulStop()
	Stop()
}

// Drain makes s refuse new calls, and returns as soon as none is running. It ends the calls that
// remain when ctx is done, and does not wait for their handlers.
func Drain(ctx context.Context, s Server, running func() int) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.GracefulStop()
	}()
	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	for quiet := time.Duration(0); quiet < quietTime; quiet += drainPoll {
		select {
		case <-ended:
			return
		case <-poll.C:
		}
		switch {
		case running() == 0:
		case ctx.Err() != nil:
			s.Stop()
			return
		default:
			quiet = 0
		}
	}
	s.Stop()
}
