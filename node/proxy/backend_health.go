package proxy

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const (
	checkEvery   = 2 * time.Second
	recheckEvery = time.Second // after a failure
	checkTimeout = 2 * time.Second
	maxFailures  = 2 // consecutive failures that make a backend unhealthy
)

// Health is what a route knows about its backend.
type Health string

// The values of Health.
const (
	Unchecked Health = "unchecked" // no check has ended, or the route runs none
	Healthy   Health = "healthy"
	Failing   Health = "failing" // the last check failed, but the route is still advertised
	Unhealthy Health = "unhealthy"
)

type checkResult struct {
	failures int // in a row
	err      error
}

func (c *checkResult) health() Health {
	switch {
	case c == nil:
		return Unchecked
	case c.failures == 0:
		return Healthy
	case c.failures < maxFailures:
		return Failing
	}
	return Unhealthy
}

// watch checks the backend until ctx ends. It checks a TCP backend only from a failed connection to
// the next successful one, because many TCP servers log or count every connection.
func (r *route) watch(ctx context.Context, changed func(RouteStatus)) {
	for {
		err := r.nextCheck(ctx)
		if ctx.Err() != nil {
			return
		}
		before, now := r.checked.Load(), &checkResult{err: err}
		if err != nil {
			now.failures = 1
			if before != nil {
				now.failures += before.failures
			}
		} else if r.TCP() {
			now = nil
		}
		r.checked.Store(now)
		if (before.health() == Unhealthy) != (now.health() == Unhealthy) {
			changed(r.status())
		}
	}
}

// nextCheck waits until a check is due and returns its result.
func (r *route) nextCheck(ctx context.Context) error {
	switch last := r.checked.Load(); {
	case last == nil && r.TCP():
		select {
		case err := <-r.dialFailed:
			return err
		case <-ctx.Done():
			return nil
		}
	case last == nil:
	case last.failures > 0:
		sleep(ctx, recheckEvery)
	default:
		sleep(ctx, checkEvery)
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if r.TCP() {
		return r.checkTCP(ctx)
	}
	return r.checkGRPC(ctx)
}

func (r *route) checkTCP(ctx context.Context) error {
	conn, err := r.backend.dial(ctx, r.Address)
	if err != nil {
		return err
	}
	if r.ProxyProtocol {
		_, _ = conn.Write(localProxyHeader())
	}
	_ = conn.Close()
	select {
	case <-r.dialFailed: //nolint:errcheck // a failure from before this check
	default:
	}
	return nil
}

var (
	errNotServing   = errors.New("the backend reports NOT_SERVING")
	errCheckTimeout = errors.New("the health check timed out")
)

// checkGRPC asks about the route's service, or about the whole server if that does not know the
// service. Any other answer, such as UNIMPLEMENTED or UNAUTHENTICATED, shows that the server runs.
func (r *route) checkGRPC(ctx context.Context) error {
	conn, err := r.backend.acquire(ctx)
	if status.Code(err) == codes.ResourceExhausted {
		return nil // busy
	}
	if err != nil {
		return err
	}
	defer conn.release()
	client := grpc_health_v1.NewHealthClient(conn)
	reply, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: r.Service})
	if status.Code(err) == codes.NotFound || reply.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN {
		reply, err = client.Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	}
	switch s := status.Convert(err); {
	case s.Code() == codes.Unavailable:
		return errors.New(truncate(dialError(err), 200))
	case s.Code() == codes.DeadlineExceeded:
		return errCheckTimeout
	case reply.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING && r.Service != healthService:
		return errNotServing // the health service itself must stay reachable to say so
	}
	return nil
}

// dialError returns the message of a gRPC error for display, without gRPC's words before a failed dial.
func dialError(err error) string {
	text := status.Convert(err).Message()
	if _, cause, ok := strings.Cut(text, "Error while dialing: "); ok {
		return strings.TrimSuffix(cause, `"`)
	}
	return text
}

// sleep pauses for d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
