package proxy

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/offers"
	"github.com/g2g-net/g2g/node/internal/refusal"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A failing forward is tested again after a pause that doubles from firstRetest up to maxRetest.
const (
	firstRetest = 2 * time.Second
	maxRetest   = 30 * time.Second
)

// causeOf returns why the path failed for a call that was sent to a peer, or "" if it did not fail.
func causeOf(a *attempt.Attempt, err error) health.Cause {
	reason, _ := refusal.Of(err)
	switch code, unsent := status.Code(err), a.Unsent(); {
	case reason != refusal.None, code == codes.Unavailable && !a.Heard():
		return health.CauseUnreachable
	case unsent && code == codes.PermissionDenied:
		return health.CauseDenied
	case unsent && code == codes.Unavailable && inflight.RequiredRole(err) != "":
		// The provider has just started, and is still fetching the grants of roles.
		return health.CauseUnreachable
	case unsent && code == codes.Unavailable:
		return health.CauseBackend
	}
	return ""
}

// checkOf returns the check for an outcome at a provider. An empty cause means success. If a provider with relays is
// unreachable, the cause becomes CauseRelay.
func checkOf(p gossip.Place, cause health.Cause, message string) health.Check {
	if cause == health.CauseUnreachable && len(p.Relays) > 0 {
		cause, message = health.CauseRelay, "no connection directly or through its relays: "+message
	}
	message = strings.Join(strings.Fields(truncate(message, 300)), " ") // one short line, because a provider can supply it
	return health.Check{Time: time.Now(), Cause: cause, Provider: p.ID.String(), Name: p.Name, Message: message}
}

// failedAt describes the failure of a call or a test at a provider.
func (u *upstream) failedAt(p gossip.Place, cause health.Cause, err error) health.Check {
	c := checkOf(p, cause, dialError(err))
	if role := inflight.RequiredRole(err); role != "" && cause == health.CauseDenied {
		c.RolesCommand = u.rolesCommand(pki.Chain{}, role)
	}
	return c
}

// survey returns the providers that can get calls, and a check for each other provider that says why it cannot. It
// considers the available peers and those in known. If it finds no provider at all, it returns one check that says so.
func (u *upstream) survey(known []gossip.Peer) (usable []gossip.Place, checks []health.Check) {
	want, _ := pki.ParseSelector(u.Service) // validated with the configuration
	peers := slices.Clip(u.network.Order())

	// Add the known servers that are out of the query order, but have neither left nor been evicted.
	absent := map[pki.ID]*view.Entry{}
	for _, p := range known {
		gone := p.Mode != pki.Server || p.State == view.Left || p.State == view.Evicted
		if !gone && !slices.ContainsFunc(peers, func(q gossip.Place) bool { return q.ID == p.ID }) {
			peers = append(peers, gossip.Place{ID: p.ID, Name: p.Name, Offers: p.AllOffers(), Tags: pki.TagMap(p.Tags), Relays: p.Relays})
			absent[p.ID] = &p.Entry
		}
	}

	for _, p := range peers {
		fail := func(cause health.Cause, message string) { checks = append(checks, checkOf(p, cause, message)) }
		absentEntry := absent[p.ID]
		chain := u.calls.ChainOf(p.ID)
		if absentEntry != nil {
			chain = absentEntry.Chain
		}

		offer := offerOf(p, u.Name())
		denial := u.list.Check(u.calls.Identify(p.ID, chain))
		switch {
		case offer.Name == "" || !pki.HasTags(p.Tags, want.Tags): // not a provider
		case len(u.siblings) > 0 && !u.suits(p): // an unrelated server that also has reflection or health
		case u.named && errors.Is(denial, allow.ErrNotListed): // the caller asked for other providers
		case errors.Is(denial, allow.ErrUnsynchronized):
			fail(health.CauseNoProvider, "this node has just started, and is still fetching the grants of roles")
		case errors.Is(denial, allow.ErrNotListed):
			fail(health.CauseExcluded, "it is not in the forward's allow list"+u.list.Accepts())
			if roles := u.list.Roles(); len(roles) > 0 {
				checks[len(checks)-1].RolesCommand = u.rolesCommand(chain, roles[0])
			}
		case !u.suits(p):
			fail(health.CauseProtocol, "it provides the service with another protocol: "+offers.Protocol(offer))
		case denial != nil:
			fail(health.CauseExcluded, "it is in the forward's allow list, but its ID is evicted")
		case offer.Has(view.OfferUnhealthy):
			fail(health.CauseBackend, "it reports that its backend is unhealthy, or its route is draining")
		case absentEntry == nil:
			usable = append(usable, p)
		case absentEntry.State == view.Alive && absentEntry.Unreachable && absentEntry.Seen.After(absentEntry.UnreachedAt):
			// It has been seen since calls to it failed. It may have withdrawn a dead relay.
			fail(health.CauseRelay, "it is running, but cannot be reached directly and has no working relay")
		default:
			fail(health.CauseUnreachable, "the node is down or unreachable")
		}
	}

	if len(usable)+len(checks) == 0 {
		checks = []health.Check{{Time: time.Now(), Cause: health.CauseNoProvider, Message: "no member provides the service"}}
		if tags := u.missingTags(peers); tags != "" {
			checks[0].Message = "members provide the service, but none has the tags " + tags
		}
		if own, ok := u.unusedOwnRoute(); ok {
			checks[0] = checkOf(own, health.CauseNoProvider, "only this node provides the service, and the forward does not use its own route")
		}
	}
	return usable, checks
}

// noteCall remembers the failure of a call's last attempt, if the path is to blame, and returns its cause.
func (u *upstream) noteCall(seen *attempt.Attempt, err error) health.Cause {
	cause := causeOf(seen, err)
	if cause == "" {
		return cause
	}
	last := u.failure.Load()
	if last != nil && (*last)[0].OpenWorks { // the call's failure is newer than that test
		last = nil
	}
	if last != nil && (!seen.Handed() || (*last)[0].Cause == cause) {
		// The call reached no peer or confirms the remembered failure. Only update the time, because the remembered
		// checks may come from a retest of all providers.
		u.failure.CompareAndSwap(last, new(dated(*last, time.Now())))
		return cause
	}
	if checks := u.failures(seen, err, nil); len(checks) > 0 {
		u.remember(checks)
	}
	return cause
}

// failures returns the checks for a failed attempt. They cover the providers that cannot get calls, and the one that
// the attempt was sent to. If it was sent to none, they cover every provider.
func (u *upstream) failures(seen *attempt.Attempt, err error, known []gossip.Peer) []health.Check {
	usable, checks := u.survey(known)
	for _, p := range usable {
		if !seen.Handed() || seen.Peer() == p.ID {
			checks = append(checks, u.failedAt(p, causeOf(seen, err), err))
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
func (u *upstream) remember(checks []health.Check) []health.Check {
	slices.SortStableFunc(checks, func(a, b health.Check) int { return cmp.Compare(progress(b), progress(a)) })
	checks = slices.Clone(checks[:min(len(checks), maxChecks)])
	if checks[0].Cause == "" {
		u.failure.Store(nil)
		return checks
	}
	u.failure.Store(&checks)
	u.retesting.Do(func() { go u.retest() })
	return checks
}

// retest tests the path while it is failing, so that a failure does not outlast its cause on a
// forward that gets no calls. It returns when the upstream is closed.
func (u *upstream) retest() {
	for pause := firstRetest; u.ctx.Err() == nil; {
		chans.Sleep(u.ctx, pause)
		if u.failure.Load() == nil {
			pause = firstRetest
		} else if u.ctx.Err() == nil {
			checks := u.test(u.ctx)
			if last := u.failure.Load(); last != nil && checks != nil {
				// Keep the earlier time, which says when a call or a user last needed the path.
				u.remember(dated(checks, (*last)[0].Time))
			}
			pause = min(2*pause, maxRetest)
		}
	}
}
