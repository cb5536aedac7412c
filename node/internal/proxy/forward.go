package proxy

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A waiting call is tried again after a pause that doubles from firstPause up to maxPause.
const (
	firstPause = 50 * time.Millisecond
	maxPause   = 500 * time.Millisecond
)

// A forward is one service on one local port. It outlives changes to its other settings.
type forward struct {
	service    string
	protocol   string // never empty
	rule       *inflight.Rule
	upstreams  upstreams
	maxMessage int
	log        *slog.Logger
	logged     rate.Sometimes
}

// application reports whether the forward carries every service of a gRPC application.
func (f *forward) application() bool { return f.protocol == config.ProtocolGRPCApp }

// A tryFunc offers a call to one provider. It reports whether the call may be offered to another.
type tryFunc func(up *upstream, conn grpc.ClientConnInterface, seen *reach) (again bool, err error)

// dispatch offers a call to one provider after another. If none takes it and the forward waits, it
// starts over until ctx ends.
func (f *forward) dispatch(ctx context.Context, call *inflight.Call, try tryFunc) error {
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		up := f.upstreams.acquire()
		again, err := f.offer(ctx, up, call, try)
		wait := again && up.Wait && !up.allowsNobody()
		// If only the allow list keeps the providers out, report a denial instead of UNAVAILABLE.
		excluded, denied := pki.ID{}, false
		if again && status.Code(err) == codes.Unavailable {
			excluded, denied = up.excluded()
		}
		f.upstreams.release(up)
		switch {
		case again && ctx.Err() != nil:
			return status.FromContextError(ctx.Err()).Err()
		case wait && status.Code(err) != codes.PermissionDenied:
			chans.Sleep(ctx, pause)
		case denied:
			call.Attribute(inflight.ByForward, false)
			return f.rule.Deny(excluded)
		default:
			return err
		}
	}
}

// offer tries the providers that are available now, until one takes the call or none is left. It reports whether the
// call may be offered again later.
func (f *forward) offer(ctx context.Context, up *upstream, call *inflight.Call, try tryFunc) (again bool, err error) {
	if up.allowsNobody() {
		_, checks := up.survey(nil)
		up.remember(checks)
		return false, f.rule.Deny(pki.ID{})
	}

	if up.via != nil { // the caller has chosen the only provider
		seen := up.newAttempt(call)
		seen.Picked(up.peer)
		seen.Last.Store(true)
		if err = seen.CheckAllowed(); err == nil {
			again, err = try(up, up.via, seen)
			seen.attribute(err)
		}
		return again && up.Wait, err
	}

	conn, err := up.conn()
	if err != nil {
		return true, status.Errorf(codes.Unavailable, "forward %s: %v", f.service, err)
	}

	var tried attempt.Refusals
	var seen *reach
	defer func() {
		if err != nil && ctx.Err() == nil && up.noteCall(&seen.Attempt, err) == health.CauseDenied {
			f.rule.Refused()
		}
	}()

	var refusal error // of the latest provider
	for {
		seen = up.newAttempt(call)
		seen.Refused = tried
		seen.Waits = up.Wait && !up.tunnels()
		again, err = try(up, conn, seen)
		if seen.Handed() || refusal == nil { // otherwise, the last refusal is why the call fails
			seen.attribute(err)
		}
		if !again || ctx.Err() != nil {
			return again, err
		}

		_ = call.SetPeer(pki.ID{}) // clears the peer, which cannot be denied
		if !seen.Handed() {        // no provider has a connection
			why := status.Convert(err).Message() + up.hint()
			if inflight.IsDraining(refusal) { // its advertisement says only that it is unhealthy
				why = status.Convert(refusal).Message() + ", and no other provider is available"
			}
			return true, status.Errorf(codes.Unavailable, "forward %s: %s", f.service, why)
		}

		refusal = err
		if !tried.Add(&seen.Attempt, len(up.providers())) {
			return true, err
		}
	}
}

// relay passes a gRPC call to a provider.
func (f *forward) relay(in grpc.ServerStream, conn *inflight.Conn, method string) error {
	ctx := in.Context()
	call, err := f.rule.BeginMethod(ctx, conn, pki.Member{}, method, conn.Aborter(ctx))
	if err != nil {
		return err
	}

	if f.application() {
		method = "/" + f.service + method
	}
	relay := newRelay(in, call, method, f.maxMessage, f.application())
	defer relay.close()
	if size := sizeOf(relay.headers) + len(method); size > maxHeaders {
		return call.End(headersTooLarge("request headers", size))
	}

	relay.source.keepFirst = f.upstreams.current().Wait
	var trailer metadata.MD
	err = f.dispatch(ctx, call, func(up *upstream, conn grpc.ClientConnInterface, seen *reach) (again bool, err error) {
		trailer, err = relay.run(ctx, conn, &seen.Attempt, compressionFor(ctx, up))
		again = seen.Unseen(err)
		if again { // the trailers of a refusal are not for the caller
			trailer = nil
		}
		return again && !relay.source.settled.Load(), err
	})

	in.SetTrailer(trailer)
	return call.End(err)
}

// offerOf returns a peer's offer of a service, or the zero offer.
func offerOf(p gossip.Place, service string) view.Offer {
	return lists.Find(p.Offers, func(o view.Offer) bool { return o.Name == service })
}
