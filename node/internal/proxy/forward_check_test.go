package proxy

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A forward tests a provider with one call, and infers the cause of a failure from its status.
func TestCheckClassifiesTheAnswer(t *testing.T) {
	// fail returns a plain error. refuse adds the trailer with which a node reports that it did not pass a call on.
	fail := func(code codes.Code) grpc.StreamHandler {
		return func(any, grpc.ServerStream) error { return status.Error(code, "no") }
	}
	refuse := func(code codes.Code) grpc.StreamHandler {
		return func(_ any, in grpc.ServerStream) error { return unsent(in, status.Error(code, "no")) }
	}
	accept := func(any, grpc.ServerStream) error { return nil }
	for _, c := range []struct {
		name   string
		flags  view.OfferFlags
		handle grpc.StreamHandler
		want   health.Cause // empty if the check passes
	}{
		{name: "tunnel", flags: view.OfferTCP, handle: accept},
		{name: "tunnel denied", flags: view.OfferTCP, handle: refuse(codes.PermissionDenied), want: health.CauseDenied},
		{name: "tunnel without backend", flags: view.OfferTCP, handle: refuse(codes.Unavailable), want: health.CauseBackend},
		{name: "route", flags: view.OfferChecked, handle: accept},
		{name: "route removed", flags: view.OfferChecked, handle: refuse(codes.Unimplemented), want: health.CauseBackend},
		{name: "Go service", handle: accept},
		{name: "Go service denied", handle: refuse(codes.PermissionDenied), want: health.CauseDenied},
		{name: "Go service removed", handle: fail(codes.Unimplemented), want: health.CauseBackend},
	} {
		t.Run(c.name, func(t *testing.T) {
			var calls atomic.Int32
			rule := config.Rule{Service: "a.B", Allow: config.Allow("*")}
			if c.flags == view.OfferTCP {
				rule.Protocol = config.ProtocolTCP
			}
			network := &roundRobin{peers: []fakePeer{grpcPeer(t, first, &calls, c.handle)}, flags: c.flags}
			got := NewForwards(ForwardsConfig{Network: network, Calls: inflight.NewTracker(inflight.Config{})}).Check(t.Context(), rule)[0]
			if got.Cause != c.want || (got.Message == "") != (c.want == "") || calls.Load() != 1 {
				t.Errorf("got %+v after %d calls, want cause %q after 1", got, calls.Load(), c.want)
			}
		})
	}
}

// withdrawing is a network whose provider reports an unhealthy backend just before it is dialed.
type withdrawing struct{ roundRobin }

func (w *withdrawing) Connect(upstream.Selection) (*grpc.ClientConn, error) {
	w.flags = view.OfferUnhealthy
	return nil, status.Error(codes.Unavailable, "no available peer serves a.B")
}

// If a provider withdraws its service during a check, the check blames its backend instead of reporting it as
// unreachable.
func TestCheckOfProviderThatWithdraws(t *testing.T) {
	network := &withdrawing{roundRobin{peers: []fakePeer{{id: first}}}}
	f := NewForwards(ForwardsConfig{Network: network, Calls: inflight.NewTracker(inflight.Config{})})
	if got := f.Check(t.Context(), config.Rule{Service: "a.B", Allow: config.Allow("*")}); got[0].Cause != health.CauseBackend {
		t.Errorf("got %+v, want CauseBackend", got)
	}
}

// Any member can start checks, so a route limits how many of them hold a connection to its backend.
func TestChecksOfOneBackendAreLimited(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var dials atomic.Int32
		r := NewRoutes(RoutesConfig{
			Calls: inflight.NewTracker(inflight.Config{}), Log: slog.New(slog.DiscardHandler), Changed: func(RouteStatus) {},
			// The backend never accepts, so each check holds its connection until it times out.
			Dial: func(ctx context.Context, _ string) (net.Conn, error) {
				dials.Add(1)
				<-ctx.Done()
				return nil, ctx.Err()
			},
		})
		defer r.Close()
		r.Apply([]config.Rule{{Service: "db", Protocol: config.ProtocolTCP}}, 0)
		var checks sync.WaitGroup
		defer checks.Wait()
		for range 2 * maxChecks {
			checks.Go(func() {
				// A check that waits for its turn may time out before it dials.
				if got, _ := r.Check(t.Context(), "db"); got.Reason != reason.ConnectTimeout && got.Reason != reason.CheckTimeout {
					t.Errorf("got %q with the reason %q, want a timeout", got.Error, string(got.Reason))
				}
			})
		}
		synctest.Wait()
		if dials.Load() != maxChecks {
			t.Errorf("got %d connections, want %d", dials.Load(), maxChecks)
		}
	})
}
