package network

import (
	"context"
	"time"
)

const (
	// quietTime is how long a server must have had no calls before it is stopped without waiting for
	// its peers to disconnect. A peer that hangs never does.
	quietTime = time.Second
	drainPoll = quietTime / 10

	// A stopping node waits idleTime for the next call of a connected client, and reconnectTime for a
	// client that connects for each call.
	idleTime      = 5 * time.Second
	reconnectTime = 2 * time.Second
)

// A Server is a gRPC server or a set of forwards.
type Server interface {
	GracefulStop()
	Stop()
}

// Linger blocks while local clients use the forwards, at most until the deadline. A program that is stopping
// together with its node may need the forwards to finish its work. The function use returns when they were last
// used, and whether a client is connected.
func Linger(deadline time.Time, use func() (last time.Time, connected bool)) {
	for began := time.Now(); time.Now().Before(deadline); time.Sleep(drainPoll) {
		last, connected := use()
		// A connected client gets idleTime, counted from its last use or the start of Linger, whichever is later.
		if idle := time.Since(last); idle >= reconnectTime && (!connected || min(idle, time.Since(began)) >= idleTime) {
			return
		}
	}
}

// AwaitNone blocks until count returns zero or ctx ends.
func AwaitNone(ctx context.Context, count func() int) {
	for count() > 0 && ctx.Err() == nil {
		time.Sleep(drainPoll)
	}
}

// CloseServer stops a server that carries no calls of applications.
func CloseServer(s Server) { DrainServer(context.Background(), s, func() int { return 0 }, func() {}) }

// CloseServerSoon is like CloseServer, but gives a client that does not read only a moment.
func CloseServerSoon(s Server) {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	DrainServer(expired, s, func() int { return 1 }, func() {})
}

// DrainServer makes s refuse new calls, and returns as soon as none is running. If some remain when ctx is done, it calls cut,
// which should end them with a status. It then closes their connections, and does not wait for their handlers.
func DrainServer(ctx context.Context, s Server, running func() int, cut func()) {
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
		case running() == 0: // the quiet period continues
		case ctx.Err() != nil:
			cut()
			select { // let the statuses be written
			case <-ended:
			case <-time.After(drainPoll):
			}
			s.Stop()
			return
		default:
			quiet = 0
		}
	}

	s.Stop()
}
