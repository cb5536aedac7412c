package upstream

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A waiting call is tried again after a pause that doubles from firstPause up to maxPause.
const (
	firstPause = 50 * time.Millisecond
	maxPause   = 500 * time.Millisecond
)

// A Try offers a call to one provider. It reports whether the call may be offered to another.
type Try func(conn grpc.ClientConnInterface, a *Attempt) (again bool, err error)

// Dispatch offers a call of a rule to one provider after another. If none takes it and the forward waits, it
// starts over until ctx ends.
func (h *Holder) Dispatch(ctx context.Context, rule *inflight.Rule, call *inflight.Call, try Try) error {
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		u := h.Acquire()
		again, err := u.TryProviders(ctx, rule, call, try)
		h.Release(u)

		switch {
		case !again:
			return err
		case ctx.Err() != nil:
			return status.FromContextError(ctx.Err()).Err()
		case !u.Wait || status.Code(err) == codes.PermissionDenied:
			return u.denialOr(err, rule, call)
		}
		base.Sleep(ctx, pause)
	}
}

// denialOr returns a denial instead of UNAVAILABLE if only the allow list keeps the providers out, and otherwise err.
func (u *Upstream) denialOr(err error, rule *inflight.Rule, call *inflight.Call) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}

	excluded, ok := u.Providers().Excluded()
	askedForOthers := u.named && !u.filter.Allow.Matches(excluded)
	if !ok || askedForOthers {
		return err
	}
	call.Attribute(inflight.ByForward, false)
	return rule.Deny(excluded)
}

// TryProviders tries the providers that are available now, until one takes the call or none is left. It reports whether the
// call may be offered again later.
func (u *Upstream) TryProviders(ctx context.Context, rule *inflight.Rule, call *inflight.Call, try Try) (again bool, err error) {
	if allowsNobody := u.Allow == config.Allow() || !u.Allow.IsSet(); allowsNobody {
		_, checks := u.survey(nil)
		u.remember(checks)
		return false, rule.Deny(pki.ID{})
	}
	if u.only.Conn != nil {
		return u.offerToMember(call, try)
	}

	conn, err := u.conn()
	if err != nil {
		return true, status.Errorf(codes.Unavailable, reason.ForwardFormat, u.Name(), err)
	}

	last, again, err := u.offerToEach(ctx, conn, call, try)
	if err != nil && ctx.Err() == nil && u.noteCall(&last.Attempt, err) == health.CauseDenied {
		rule.Refused()
	}
	return again, err
}

// offerToMember is TryProviders for a caller that has chosen the only provider.
func (u *Upstream) offerToMember(call *inflight.Call, try Try) (again bool, err error) {
	a := u.newAttempt(call)
	a.Last.Store(true)
	a.Picked(u.only.ID)
	if err := a.CheckAllowed(); err != nil {
		return false, err
	}

	again, err = try(u.only.Conn, a)
	a.attribute(err)
	return again && u.Wait, err
}

// offerToEach is TryProviders on the load-balanced connection. It also returns the last attempt.
func (u *Upstream) offerToEach(ctx context.Context, conn *grpc.ClientConn, call *inflight.Call, try Try) (a *Attempt, again bool, err error) {
	var refused inflight.Refusals
	var refusal error // of the latest provider
	for {
		a = u.newAttempt(call)
		a.Refused = refused
		a.Waits = u.Wait && !u.tunnels()
		again, err = try(conn, a)
		if a.Handed() || refusal == nil { // otherwise, the last refusal is why the call fails
			a.attribute(err)
		}
		if !again || ctx.Err() != nil {
			return a, again, err
		}

		_ = call.SetPeer(pki.ID{}) // clears the peer, which cannot be denied
		if !a.Handed() {           // no provider has a connection
			why := status.Convert(err).Message() + u.hint()
			if inflight.IsDraining(refusal) { // its advertisement says only that it is unhealthy
				why = status.Convert(refusal).Message() + ", and no other provider is available"
			}
			return a, true, status.Errorf(codes.Unavailable, reason.ForwardFormat, u.Name(), why)
		}

		refusal = err
		if !refused.Add(&a.Attempt, len(u.Providers().Usable())) {
			return a, true, err
		}
	}
}

// An Attempt is one try of a call through a forward.
type Attempt struct {
	inflight.Attempt
	call *inflight.Call
	up   *Upstream
}

func (u *Upstream) newAttempt(call *inflight.Call) *Attempt {
	a := &Attempt{call: call, up: u}
	a.Forward = a
	return a
}

// SharesConnection reports whether the attempt's connection also carries the calls of other services.
func (a *Attempt) SharesConnection() bool { return a.up.only.Conn != nil }

// Accepts implements [inflight.Forward]. It checks the allow list again, because a reload may have excluded the peer
// just before the balancer chose it.
func (a *Attempt) Accepts(peer pki.ID) bool {
	chain := a.up.only.Chain
	if chain.IsZero() {
		chain = a.up.config.Calls.ChainOf(peer)
	}
	return a.call.SetVerifiedPeer(peer, chain) == nil
}

// PathWorks implements [inflight.Forward]. It clears the remembered failure.
func (a *Attempt) PathWorks() {
	if a.up.failure.Load() != nil { // spares most calls an atomic write
		a.up.failure.Store(nil)
	}
}

// attribute records in the call who is to blame if this attempt, which ended with err, is its last.
func (a *Attempt) attribute(err error) { a.call.Attribute(a.blame(err), a.Answered(err)) }

// blame returns who has ended an attempt with err, unless the client did.
func (a *Attempt) blame(err error) inflight.Party {
	switch {
	case err == nil:
		return inflight.ByBackend
	case a.HitOwnLimit(err), a.CheckAllowed() != nil:
		return inflight.ByForward
	case a.Unsent():
		return inflight.ByRoute
	case a.Ended():
		return inflight.ByProvider
	case !a.Handed() && len(a.up.Providers().Usable()) == 0:
		return inflight.ByForward
	}
	return inflight.ByNetwork
}

// A SharedConn is the connection that all callers of one peer share.
type SharedConn interface {
	grpc.ClientConnInterface

	// ChainOf returns the chain in the handshake of a stream's connection, unless that is closed.
	ChainOf(stream context.Context) (pki.Chain, bool)
}

// Verify checks the forward's allow list against the chain that the peer presented in the handshake of the stream's
// connection. It applies only to a [SharedConn], for which the node may know another chain of that peer, or none.
func (a *Attempt) Verify(stream grpc.ClientStream) error {
	if !a.SharesConnection() {
		return nil
	}
	chain, open := a.up.only.Conn.ChainOf(stream.Context())
	if !open {
		return status.Error(codes.Unavailable, "the connection was closed")
	}
	return a.call.SetVerifiedPeer(a.Peer(), chain)
}

// Upstream returns the upstream that the attempt goes through.
func (a *Attempt) Upstream() *Upstream { return a.up }

// Provider describes the peer that has accepted a tunnel.
func (a *Attempt) Provider() health.Check {
	id := a.Peer()
	place := lists.Find(a.up.Providers().From.Order(), func(p gossip.Place) bool { return p.ID == id })
	return health.Check{Provider: id.String(), Name: place.Name}
}

// Explain returns why a tunnel's last attempt failed, or the zero check if the path is not to blame. The attempt may be nil.
func (a *Attempt) Explain(ctx context.Context, err error) health.Check {
	if a == nil {
		return health.Check{}
	}

	cause := a.up.causeOf(&a.Attempt, err)
	if cause == "" || a.up.only.Conn != nil {
		return health.Check{Cause: cause}
	}
	if checks := a.up.failures(&a.Attempt, err, a.up.config.Peers(ctx)); len(checks) > 0 {
		return a.up.remember(checks)[0]
	}
	return health.Check{}
}
