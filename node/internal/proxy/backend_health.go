package proxy

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	checkEvery   = 2 * time.Second
	recheckEvery = time.Second // after a failure
	checkTimeout = 2 * time.Second
	busyTimeout  = 15 * time.Second // replaces checkTimeout while a healthy backend has calls in flight
	maxFailures  = 2                // consecutive failures that make a backend unhealthy
)

// Health is what a route knows about its backend.
type Health string

// The values of Health.
const (
	Unchecked Health = "unchecked" // no check has ended, the route runs none, or its TCP backend is not known to be down
	Healthy   Health = "healthy"
	Failing   Health = "failing" // the backend has only just failed
	Unhealthy Health = "unhealthy"
)

type checkResult struct {
	failures int // in a row
	err      error
	timeouts int // in a row, of a gRPC backend's connection attempts

	everPassed   bool // this or an earlier check of a gRPC backend
	unresponsive bool // connection attempts have timed out for about acceptTime
	needsClients bool // only a client's connection can show the recovery, so the route stays advertised
}

// health classifies the result, which is nil if there is none.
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

// withdrawn reports whether the node must advertise the route as unhealthy.
func (c *checkResult) withdrawn() bool { return c.health() == Unhealthy && !c.needsClients }

// watchGRPC checks a gRPC backend until ctx ends. loopOf is [Routes.loopOf].
func (r *route) watchGRPC(ctx context.Context, changed func(RouteStatus), loopOf func(*route) error) {
	releaseCalls := sync.OnceFunc(func() { close(r.firstCheck) })
	defer releaseCalls()

	for {
		err := r.nextCheck(ctx)
		if ctx.Err() != nil {
			return
		}

		// Once a looping route is unhealthy, its forward reports only that, which would hide the cause.
		if err != nil {
			err = cmp.Or(loopOf(r), err)
		}

		before := r.checked.Load()
		result := &checkResult{err: err}
		last := cmp.Or(before, result) // without an earlier result, the counts start at zero
		result.everPassed = last.everPassed || err == nil
		if err != nil {
			result.failures = last.failures + 1
		}
		if errors.Is(err, errConnectTimeout) {
			result.timeouts = last.timeouts + 1
			result.unresponsive = result.timeouts > int(acceptTime/(checkTimeout+recheckEvery))
		}
		r.checked.Store(result)
		releaseCalls()

		if result.health() == Unhealthy || errors.Is(err, errNotServing) {
			r.dismissConnections()
		}
		if result.withdrawn() != before.withdrawn() {
			changed(r.status())
		}
	}
}

// nextCheck waits until a check is due, runs it and returns its result.
func (r *route) nextCheck(ctx context.Context) error {
	last := r.checked.Load()
	switch {
	case last == nil: // the first check runs at once
	case last.failures > 0:
		base.Sleep(ctx, recheckEvery)
	default:
		base.Sleep(ctx, checkEvery)
	}

	ctx, cancel := context.WithTimeout(ctx, busyTimeout)
	defer cancel()

	// End the check after checkTimeout. A busy server queues the check behind its calls, so a backend that has worked
	// so far gets more time, up to busyTimeout, while it has calls in flight.
	go func() {
		defer cancel()
		trusted := last.health() == Healthy
		base.Sleep(ctx, checkTimeout)
		for trusted && ctx.Err() == nil && r.rule.Running() > 0 {
			base.Sleep(ctx, checkTimeout)
		}
	}()

	servedBefore := r.served.Load()
	if err := r.checkGRPC(ctx); timedOut(err) && last != nil && errors.Is(last.err, errNotServing) {
		return errNotServing // the backend stays NOT_SERVING until it answers otherwise
	} else if !timedOut(err) || r.served.Load() == servedBefore {
		return err
	}
	return nil // the check timed out, but the backend has served calls in the meantime
}

// admit returns why a gRPC call must not go to the backend, or nil. It waits for the first check, which takes at most
// checkTimeout. After a failed check, it checks again, because the backend may have recovered. It does not repeat a check
// that timed out. A backend that is unhealthy, or has never passed a check, then gets the call only if the caller has no
// other provider, and the backend is still worth waiting for.
//
// Health checks rank providers, but cannot decide whether a call can work: a busy backend looks like a hung one,
// and a full accept queue looks like a lost host. Only the caller knows whether there is an alternative.
func (r *route) admit(ctx context.Context) error {
	if r.NoHealthCheck {
		return nil
	}
	if r.checked.Load() == nil {
		select {
		case <-r.firstCheck:
		case <-ctx.Done():
			return errCheckTimeout
		}
	}

	last := r.checked.Load() // still nil if the checks were stopped
	switch {
	case last.health() == Healthy:
		return nil
	case last == nil || !timedOut(last.err):
		return r.recheckGRPC(ctx)
	case last.health() == Failing && last.everPassed, r.connectTimeout(ctx) == acceptTime:
		return nil
	}
	return last.err
}

// connectTimeout returns how long the call of ctx may wait for a connection to the backend. A call without another
// provider waits longer, because a slow backend is better than none, unless its connections have already timed
// out for about acceptTime.
func (r *route) connectTimeout(ctx context.Context) time.Duration {
	last := r.checked.Load()
	unresponsive := last != nil && last.unresponsive
	if inflight.HasAlternative(ctx) || unresponsive {
		return failoverTime
	}
	return acceptTime
}

var (
	errNotServing     error = reason.NotServing
	errCheckTimeout   error = reason.CheckTimeout
	errConnectTimeout error = reason.ConnectTimeout
)

// timedOut reports whether a check or a connection attempt got no answer in time.
func timedOut(err error) bool {
	return errors.Is(err, errCheckTimeout) || errors.Is(err, errConnectTimeout)
}

// checkGRPC calls the backend's health service for the route's service, or for the whole server if the backend does
// not know that service. It fails only for UNAVAILABLE, a timeout or NOT_SERVING. Any other answer, such as
// UNIMPLEMENTED or UNAUTHENTICATED, shows that the server runs.
func (r *route) checkGRPC(ctx context.Context) error {
	conn, err := r.backend.acquire(ctx, acceptTime)
	if status.Code(err) == codes.ResourceExhausted {
		return nil // every connection is full of calls, so the backend is only busy
	}
	if err != nil {
		return err
	}
	defer conn.release()

	client := grpc_health_v1.NewHealthClient(conn)
	service := r.Service
	if r.application() {
		service = "" // the backend does not know the name of its route
	}
	reply, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: service}, rawCodec)
	unknown := status.Code(err) == codes.NotFound || reply.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN
	if unknown && service != "" {
		reply, err = client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}, rawCodec)
	}

	switch s := status.Convert(err); {
	case s.Code() == codes.Unavailable && conn.ungreeted.Load():
		// gRPC's own error depends on whether its write or its read fails first.
		return reason.NotGRPC
	case s.Code() == codes.Unavailable:
		return errors.New(inflight.Truncate(base.DialError(err), 200))
	case s.Code() == codes.DeadlineExceeded, err != nil && ctx.Err() != nil:
		return errCheckTimeout
	case reply.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING && service != upstream.HealthService:
		// A route to the health service itself is exempt, so that its callers can learn of NOT_SERVING.
		return errNotServing
	}
	return nil
}
