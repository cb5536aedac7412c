package proxy

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base/chans"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// checkKey is the request header that marks a call as a test of the path.
const checkKey = reservedPrefix + "check"

// maxChecks limits the concurrent tests of one backend.
const maxChecks = 8

// answerCheck answers a member's test as the route would answer a call, without counting it.
func (r *Routes) answerCheck(rt *route, in grpc.ServerStream, caller pki.Member) error {
	if err := rt.rule.Check(in.Context(), caller); err != nil {
		return unsent(in, err)
	}
	err := rt.checkNow(in.Context())
	if err = cmp.Or(r.checkLoop(in.Context(), rt), err); err != nil {
		return r.unreachable(rt, in, err)
	}
	return nil
}

// Check tests the backend of a route now, and returns why it fails. The message is empty if it works.
func (r *Routes) Check(ctx context.Context, service string) (message string, code reason.Code) {
	if rt := (*r.table.Load())[service]; rt != nil {
		if err := rt.checkNow(ctx); err != nil {
			err = cmp.Or(r.loopOf(rt), err)
			return err.Error(), reason.Of(err)
		}
	}
	return "", ""
}

// checkNow tests the backend at once, with at most maxChecks tests in progress. A gRPC route with health checks calls
// the health service, and any other route only connects. A failure starts the health checks of a TCP route.
func (r *route) checkNow(ctx context.Context) error {
	if r.listener != nil {
		return r.listener.ctx.Err()
	}
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	select {
	case r.checking <- struct{}{}:
		defer func() { <-r.checking }()
	case <-limited.Done():
		return errCheckTimeout
	}
	if !r.TCP() && !r.NoHealthCheck {
		if err := r.checkGRPC(limited); !errors.Is(err, errCheckTimeout) || r.checked.Load().health() != Healthy || r.rule.Running() == 0 {
			return err
		}
		return nil // the test timed out, but the backend has calls and passed its last regular check, so it is only busy
	}
	err := r.checkTCP(limited)
	r.noteDial(ctx, err)
	return err
}

// noteDial reports a failed connection to the route's watcher, unless the caller gave up.
func (r *route) noteDial(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		chans.TrySend(r.dialFailed, err)
	}
}
