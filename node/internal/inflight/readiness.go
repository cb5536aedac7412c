package inflight

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	// ReadinessTimeout is the deadline of the check in [ReadinessProbe.Poll].
	ReadinessTimeout = 2 * time.Second

	// admitTimeout is how long a call waits for its check.
	admitTimeout = 100 * time.Millisecond
)

// A HealthServer is the part of grpc.health.v1.Health that a ReadinessProbe uses.
type HealthServer interface {
	Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error)
}

// An answer is the outcome of a check.
type answer int

const (
	serving    answer = iota // any status but NOT_SERVING, an error or a panic
	notServing               // NOT_SERVING
	unanswered               // the check's context has ended
)

// A ReadinessProbe checks one service. It is safe for concurrent use, but only one goroutine may call Poll.
type ReadinessProbe struct {
	server  HealthServer
	service string
	panics  *base.Recoverer

	notServing atomic.Bool // at the last poll that was answered
	slow       atomic.Bool // a check has exceeded admitTimeout, and no poll has been faster since
}

// NewReadinessProbe returns a probe of a service, which counts as serving until a check says otherwise.
func NewReadinessProbe(server HealthServer, service string, recoverer *base.Recoverer) *ReadinessProbe {
	return &ReadinessProbe{server: server, service: service, panics: recoverer}
}

// Serving reports the result of the last poll that was answered. It does not block.
func (p *ReadinessProbe) Serving() bool { return !p.notServing.Load() }

// Poll checks the service, and reports whether that has changed the result of Serving. It blocks for as long
// as the server does, so that a server that hangs costs only one goroutine.
func (p *ReadinessProbe) Poll(ctx context.Context) (changed bool) {
	ctx, cancel := context.WithTimeout(ctx, ReadinessTimeout)
	defer cancel()

	began := time.Now()
	result := p.check(ctx)
	p.slow.Store(time.Since(began) >= admitTimeout)
	if result == unanswered {
		return false
	}

	refuses := result == notServing
	return p.notServing.Swap(refuses) != refuses
}

// Admit returns the status with which to refuse a new call, or nil. It repeats the check, because the last poll may
// be out of date. If the server is slow, that poll decides instead. A nil probe admits every call.
func (p *ReadinessProbe) Admit() error {
	if p == nil {
		return nil
	}

	result := unanswered
	if !p.slow.Load() {
		result = p.checkBriefly()
	}
	if result == serving {
		return nil
	}
	if result == unanswered && p.Serving() {
		return nil
	}
	return status.Errorf(codes.Unavailable, "service %s reports NOT_SERVING on this node", p.service)
}

// checkBriefly is like check, but returns after admitTimeout even if the server ignores its context. That context
// is not the call's, so the server can neither take the check for the caller's nor set the call's headers.
func (p *ReadinessProbe) checkBriefly() answer {
	ctx, cancel := context.WithTimeout(context.Background(), admitTimeout)
	defer cancel()
	done := make(chan answer, 1)
	go func() { done <- p.check(ctx) }()

	result := unanswered
	select {
	case result = <-done:
	case <-ctx.Done():
	}
	if result == unanswered {
		p.slow.Store(true)
	}
	return result
}

// check asks about the service, or about the whole server if the name is unknown.
func (p *ReadinessProbe) check(ctx context.Context) answer {
	reported, err := p.ask(ctx, p.service)
	if reported == healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		reported, err = p.ask(ctx, "")
	}

	switch {
	case reported == healthpb.HealthCheckResponse_NOT_SERVING:
		return notServing
	case err != nil && ctx.Err() != nil:
		return unanswered
	}
	return serving
}

// ask calls the server once. It returns SERVICE_UNKNOWN for the code NotFound, and UNKNOWN with any other error.
func (p *ReadinessProbe) ask(ctx context.Context, service string) (_ healthpb.HealthCheckResponse_ServingStatus, err error) {
	defer p.panics.Catch(healthpb.Health_Check_FullMethodName, &err)
	reply, err := p.server.Check(ctx, &healthpb.HealthCheckRequest{Service: service})
	switch {
	case err == nil:
		return reply.GetStatus(), nil
	case status.Code(err) == codes.NotFound:
		return healthpb.HealthCheckResponse_SERVICE_UNKNOWN, nil
	}
	return healthpb.HealthCheckResponse_UNKNOWN, err
}
