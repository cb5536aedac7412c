package proxy

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// checkKey is the request header that marks a call as a test of the path. Its value is requestedValue if an operator has
// asked for the test. Release 0.8 always sends backgroundValue, so none of its tests makes a route connect to a TCP backend.
const (
	checkKey        = reservedPrefix + "check"
	requestedValue  = "requested"
	backgroundValue = "true"
)

// A testKind says who wants a test, which decides whether it may connect to a TCP backend.
type testKind uint8

const (
	backgroundTest testKind = iota // a node's own; it never connects
	readinessTest                  // connects while the backend is unconfirmed or down, unless the table of listeners can tell
	requestedTest                  // an operator's; connects unless the table shows a listener
)

// maxChecks limits the concurrent tests of one backend.
const maxChecks = 8

// answerCheck answers a member's test as the route would answer a call, without counting it.
func (r *Routes) answerCheck(rt *route, in grpc.ServerStream, caller pki.Member) error {
	if err := rt.rule.Check(in.Context(), caller); err != nil {
		return unsent(in, err)
	}

	kind := backgroundTest
	if slices.Contains(metadata.ValueFromIncomingContext(in.Context(), checkKey), requestedValue) {
		kind = requestedTest
	}
	err := rt.checkNow(in.Context(), kind)
	if err = cmp.Or(r.checkLoop(in.Context(), rt), err); err != nil {
		return r.unreachable(rt, in, err)
	}
	return nil
}

// Check tests the backend of a route for an operator, and returns the route with the result. It reports whether the route
// exists.
func (r *Routes) Check(ctx context.Context, service string) (RouteStatus, bool) {
	rt := (*r.table.Load())[service]
	if rt == nil {
		return RouteStatus{}, false
	}
	return r.test(ctx, rt, requestedTest), true
}

// Confirm is like [Routes.Status] for a readiness probe. It first tests the backends that no regular check covers.
func (r *Routes) Confirm(ctx context.Context) []RouteStatus {
	list := r.Status()
	table := *r.table.Load()
	for i, s := range list {
		rt := table[s.Service]
		if rt != nil && (s.TCP() || s.Health == Unchecked) {
			list[i] = r.test(ctx, rt, readinessTest)
		}
	}
	return list
}

// test tests a backend, and returns its route with the result in place of that of the last check.
func (r *Routes) test(ctx context.Context, rt *route, kind testKind) RouteStatus {
	err := rt.checkNow(ctx, kind)
	s := rt.status()
	s.Error = ""
	s.Reason = ""
	if err == nil {
		return s
	}

	err = cmp.Or(r.loopOf(rt), err)
	s.Error = err.Error()
	s.Reason = reason.Of(err)
	if s.Health != Unhealthy {
		s.Health = Failing
	}
	return s
}

// checkNow tests the backend at once. A route without health checks passes, because its port may be closed on purpose.
func (r *route) checkNow(ctx context.Context, kind testKind) error {
	switch {
	case r.listener != nil:
		return r.listener.ctx.Err()
	case r.NoHealthCheck:
		return nil
	case r.TCP():
		return r.checkTCP(ctx, kind)
	}
	return r.recheckGRPC(ctx)
}

// recheckGRPC checks a gRPC backend between two regular checks.
func (r *route) recheckGRPC(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := r.awaitTurn(ctx); err != nil {
		return err
	}
	defer r.endTurn()

	err := r.checkGRPC(ctx)
	onlyBusy := errors.Is(err, errCheckTimeout) && r.checked.Load().health() == Healthy && r.rule.Running() > 0
	if onlyBusy {
		return nil
	}
	return err
}

// awaitTurn waits until fewer than maxChecks tests are in progress. Unless it fails, endTurn must follow.
func (r *route) awaitTurn(ctx context.Context) error {
	select {
	case r.checking <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errCheckTimeout
	}
}

func (r *route) endTurn() { <-r.checking }
