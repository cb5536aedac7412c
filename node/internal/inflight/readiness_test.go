package inflight

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	service = "test.Echo"
	up      = healthpb.HealthCheckResponse_SERVING
	down    = healthpb.HealthCheckResponse_NOT_SERVING
)

type (
	servingStatus = healthpb.HealthCheckResponse_ServingStatus
	statuses      = map[string]servingStatus
)

// A serverFunc is a health server that answers with a function's results.
type serverFunc func(ctx context.Context) (servingStatus, error)

func (f serverFunc) Check(ctx context.Context, _ *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	s, err := f(ctx)
	return &healthpb.HealthCheckResponse{Status: s}, err
}

// standard returns gRPC's own health server with the given statuses.
func standard(all statuses) *health.Server {
	server := health.NewServer()
	for name, s := range all {
		server.SetServingStatus(name, s)
	}
	return server
}

// Only NOT_SERVING refuses calls. The status of the whole server applies to a service that has none of its own.
func TestOnlyNotServingRefuses(t *testing.T) {
	failing := func(s servingStatus, err error) HealthServer {
		return serverFunc(func(context.Context) (servingStatus, error) { return s, err })
	}
	for name, c := range map[string]struct {
		server HealthServer
		want   codes.Code
	}{
		"no statuses":            {standard(nil), codes.OK},
		"the service is down":    {standard(statuses{service: down}), codes.Unavailable},
		"the server is down":     {standard(statuses{"": down}), codes.Unavailable},
		"only the service is up": {standard(statuses{"": down, service: up}), codes.OK},
		"another is down":        {standard(statuses{"test.Other": down}), codes.OK},
		"UNKNOWN":                {standard(statuses{"": down, service: healthpb.HealthCheckResponse_UNKNOWN}), codes.OK},
		"SERVICE_UNKNOWN":        {standard(statuses{"": down, service: healthpb.HealthCheckResponse_SERVICE_UNKNOWN}), codes.Unavailable},
		"unimplemented":          {healthpb.UnimplementedHealthServer{}, codes.OK},
		"knows no name":          {failing(up, status.Error(codes.NotFound, "")), codes.OK},
		"an error":               {failing(down, errors.New("failed")), codes.OK},
		"a panic":                {(*health.Server)(nil), codes.OK},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := NewReadinessProbe(c.server, service, base.NewRecoverer(nil))
			if err := p.Admit(); status.Code(err) != c.want {
				t.Errorf("%s: Admit returned %v, want %s", name, err, c.want)
			}
			wantServing := c.want == codes.OK
			if changed := p.Poll(t.Context()); p.Serving() != wantServing || changed == wantServing {
				t.Errorf("%s: Poll returned %t and Serving %t, want %t and %t", name, changed, p.Serving(), !wantServing, wantServing)
			}
		})
	}
}

// A server that ignores its context and hangs delays one call. Later calls start no checks, and follow the last poll.
func TestHungServer(t *testing.T) {
	for last, want := range map[servingStatus]codes.Code{up: codes.OK, down: codes.Unavailable} {
		synctest.Test(t, func(t *testing.T) {
			var checks atomic.Int32
			release := make(chan struct{})
			p := NewReadinessProbe(serverFunc(func(context.Context) (servingStatus, error) {
				if checks.Add(1) > 1 {
					<-release
				}
				return last, nil
			}), service, base.NewRecoverer(nil))
			p.Poll(t.Context())

			began := time.Now()
			for range 10 {
				if err := p.Admit(); status.Code(err) != want {
					t.Errorf("after %s: got %v, want %s", last, err, want)
				}
			}
			if took := time.Since(began); took != admitTimeout || checks.Load() != 2 {
				t.Errorf("got %d checks in %s, want 2 in %s", checks.Load(), took, admitTimeout)
			}

			close(release)
			p.Poll(t.Context())
			_ = p.Admit() // only its check matters
			if checks.Load() != 4 {
				t.Errorf("got %d checks, want 4, because calls check again after a fast poll", checks.Load())
			}
		})
	}
}

// The answer of a slow server counts without delaying calls. A poll that times out changes nothing.
func TestSlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay time.Duration
		p := NewReadinessProbe(serverFunc(func(ctx context.Context) (servingStatus, error) {
			select {
			case <-time.After(delay):
				return down, nil
			case <-ctx.Done():
				return up, ctx.Err()
			}
		}), service, base.NewRecoverer(nil))

		for _, delay = range []time.Duration{time.Second, time.Hour} {
			p.Poll(t.Context())
			began := time.Now()
			if err := p.Admit(); err == nil || time.Since(began) > 0 {
				t.Errorf("with a delay of %s: got %v after %s, want a refusal at once", delay, err, time.Since(began))
			}
		}
	})
}
