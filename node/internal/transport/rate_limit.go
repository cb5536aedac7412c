package transport

import (
	"context"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
)

// Limits on registrations. An address is one IPv4 address or IPv6 /64, as at the gate.
const (
	// RegistrationRate (per second) and RegistrationBurst limit the registrations from one address.
	RegistrationRate  = 5
	RegistrationBurst = 20
	// RegistrationRateInAll is the rate per second, and the burst, for all addresses together.
	RegistrationRateInAll = 50
	// MaxRegistrations limits concurrent registrations.
	MaxRegistrations = 64

	// maxBuckets limits the addresses that a limiter remembers.
	maxBuckets = 1024
)

// A limiter rate limits registrations. It remembers the last maxBuckets addresses. A
// forgotten address regains its burst, but the global limit still applies.
type limiter struct {
	mu      sync.Mutex
	all     *rate.Limiter
	buckets *base.Cache[netip.Prefix, *rate.Limiter]
}

func newLimiter() *limiter {
	return &limiter{
		all:     rate.NewLimiter(RegistrationRateInAll, RegistrationRateInAll),
		buckets: base.NewCache[netip.Prefix, *rate.Limiter](maxBuckets),
	}
}

// allow reports whether a registration from source is within the rate limits. It checks the address's own bucket first,
// so that one address cannot drain the global one.
func (l *limiter) allow(source netip.Prefix) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bucket(source).Allow() && l.all.Allow()
}

// bucket returns the rate limiter of source, and marks it as recently used. l.mu must be held.
func (l *limiter) bucket(source netip.Prefix) *rate.Limiter {
	b, ok := l.buckets.Get(source)
	if !ok {
		b = rate.NewLimiter(RegistrationRate, RegistrationBurst)
	}
	l.buckets.Renew(source, b)
	return b
}

// admitAnonymous authorizes a call on the registration port. The rate limits apply before the
// request is read.
func (l *limiter) admitAnonymous(ctx context.Context, rule Rule, open *connection) (context.Context, error) {
	if !rule.Anonymous {
		return nil, refuse(rule.Method, "not allowed on this port")
	}
	if err := refuseCompression(ctx); err != nil {
		return nil, err
	}
	p, ok := peer.FromContext(ctx)
	if !ok || !l.allow(sourceOf(hostOf(p.Addr))) {
		return nil, status.Error(codes.ResourceExhausted, "refused "+rule.Method+": too many registrations, try again in a second")
	}
	return withConnection(ctx, open), nil
}

// atMost limits concurrent streams to n. It rejects further ones instead of queuing them.
func atMost(n int) grpc.StreamServerInterceptor {
	slots := make(chan struct{}, n)
	return func(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		if !base.TrySend(slots, struct{}{}) {
			return status.Error(codes.ResourceExhausted, "refused "+info.FullMethod+": too many run at once, try again in a second")
		}
		defer func() { <-slots }()
		return handler(server, s)
	}
}
