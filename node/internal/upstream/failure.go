package upstream

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A failing forward is tested again after a pause that doubles from firstRetest up to maxRetest.
const (
	firstRetest = 2 * time.Second
	maxRetest   = 30 * time.Second
)

// Failure returns why the path is failing, or nil. The result must not be modified.
func (u *Upstream) Failure() *[]health.Check { return u.failure.Load() }

// causeOf returns why the path failed for a call that was sent to a peer, or "" if it did not fail.
func (u *Upstream) causeOf(a *inflight.Attempt, err error) health.Cause {
	refused, _ := grpcx.RefusalOf(err)
	switch code, unsent := status.Code(err), a.Unsent(); {
	case refused != "", code == codes.Unavailable && !a.Heard():
		return health.CauseUnreachable
	case unsent && code == codes.PermissionDenied:
		return health.CauseDenied
	case unsent && code == codes.Unavailable && inflight.RequiredRole(err) != "":
		// The provider has just started, and is still fetching the grants of roles.
		return health.CauseUnreachable
	case unsent && code == codes.Unavailable:
		return health.CauseBackend
	case code == codes.Unimplemented && u.filter.Unadvertised:
		return health.CauseNoProvider
	}
	return ""
}

// checkOf returns the check for an outcome at a provider. An empty cause means success. If a provider with relays is
// unreachable, the cause becomes CauseRelay.
func checkOf(p gossip.Place, cause health.Cause, message string) health.Check {
	if cause == health.CauseUnreachable && len(p.Relays) > 0 {
		cause, message = health.CauseRelay, "no connection directly or through its relays: "+message
	}
	message = strings.Join(strings.Fields(inflight.Truncate(message, 300)), " ") // one short line, because a provider can supply it
	return health.Check{Time: time.Now(), Cause: cause, Provider: p.ID.String(), Name: p.Name, Message: message}
}

// failedAt describes the failure of a call or a test at a provider.
func (u *Upstream) failedAt(p gossip.Place, cause health.Cause, err error) health.Check {
	if cause == health.CauseNoProvider {
		return checkOf(p, cause, "it has no TCP route named "+u.Name())
	}
	c := checkOf(p, cause, base.DialError(err))
	if role := inflight.RequiredRole(err); role != "" && cause == health.CauseDenied {
		c.RolesCommand = u.config.RolesCommand(pki.Chain{}, role)
	}
	return c
}

// noteCall remembers the failure of a call's last attempt, if the path is to blame, and returns its cause.
func (u *Upstream) noteCall(a *inflight.Attempt, err error) health.Cause {
	cause := u.causeOf(a, err)
	if cause == "" {
		return cause
	}
	last := u.failure.Load()
	if last != nil && (*last)[0].OpenWorks { // the call's failure is newer than that test
		last = nil
	}
	if last != nil && (!a.Handed() || (*last)[0].Cause == cause) {
		// The call reached no peer or confirms the remembered failure. Only update the time, because the remembered
		// checks may come from a retest of all providers.
		u.failure.CompareAndSwap(last, new(dated(*last, time.Now())))
		return cause
	}
	if checks := u.failures(a, err, nil); len(checks) > 0 {
		u.remember(checks)
	}
	return cause
}

// failures returns the checks for a failed attempt. They cover the providers that cannot get calls, and the one that
// the attempt was sent to. If it was sent to none, they cover every provider.
func (u *Upstream) failures(a *inflight.Attempt, err error, known []gossip.Peer) []health.Check {
	usable, checks := u.survey(known)
	for _, p := range usable {
		if !a.Handed() || a.Peer() == p.ID {
			checks = append(checks, u.failedAt(p, u.causeOf(a, err), err))
		}
	}
	return checks
}

// dated returns a copy of checks with the given time.
func dated(checks []health.Check, at time.Time) []health.Check {
	checks = slices.Clone(checks)
	for i := range checks {
		checks[i].Time = at
	}
	return checks
}

// progress returns a number that is higher the further a call gets at the provider of c.
func progress(c health.Check) int {
	switch {
	case c.Cause == "":
		return len(health.Causes) + 1
	case c.OpenWorks:
		return len(health.Causes)
	}
	return slices.Index(health.Causes, c.Cause)
}

// remember sorts checks so that the provider at which a call gets furthest is first, and returns the first maxChecks.
// Unless that provider works, it stores them as the forward's failure and starts the retests.
func (u *Upstream) remember(checks []health.Check) []health.Check {
	slices.SortStableFunc(checks, func(a, b health.Check) int { return cmp.Compare(progress(b), progress(a)) })
	checks = slices.Clone(checks[:min(len(checks), maxChecks)])
	if checks[0].Cause == "" {
		u.failure.Store(nil)
		return checks
	}
	u.failure.Store(&checks)
	if !u.unlisted {
		u.retesting.Do(func() { go u.retest() })
	}
	return checks
}

// retest tests the path while it is failing, so that a failure does not outlast its cause on a
// forward that gets no calls. It returns when the upstream is closed.
func (u *Upstream) retest() {
	for pause := firstRetest; u.ctx.Err() == nil; {
		base.Sleep(u.ctx, pause)
		if u.failure.Load() == nil {
			pause = firstRetest
		} else if u.ctx.Err() == nil {
			checks := u.test(u.ctx, ByNode)
			if last := u.failure.Load(); last != nil && checks != nil {
				// Keep the earlier time, which says when a call or a user last needed the path.
				u.remember(dated(checks, (*last)[0].Time))
			}
			pause = min(2*pause, maxRetest)
		}
	}
}
