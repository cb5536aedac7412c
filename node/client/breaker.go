package client

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	// firstPause is how long an ejected peer gets no calls. It doubles with each further failure,
	// up to half of idleTimeout.
	firstPause = time.Second
	// maxSilent is how many calls in a row must reach their deadline without a byte from the peer
	// before it is ejected.
	maxSilent = 3
)

// A breaker is the circuit breaker of one peer. A peer whose calls fail is ejected: it gets only
// one probe call after each pause, and is restored by its first response.
type breaker struct {
	failures atomic.Int32 // consecutive; 0 unless the peer is ejected
	silent   atomic.Int32 // consecutive calls that timed out without a response
	next     atomic.Int64 // when the next probe is allowed, in Unix nanoseconds
}

func (b *breaker) ejected() bool { return b.failures.Load() > 0 }

// record records the result of a call, and reports whether it ejected or restored the peer.
func (b *breaker) record(now time.Time, info balancer.DoneInfo) (changed bool) {
	code := status.Code(info.Err)
	switch {
	case !info.BytesSent:
		return false // the call never reached this peer
	case code == codes.Unavailable, len(info.Trailer[inflight.Unsent]) > 0,
		code == codes.DeadlineExceeded && !info.BytesReceived && b.silent.Add(1) >= maxSilent:
		if b.ejected() {
			return false // tryProbe has already counted it
		}
		b.next.Store(now.Add(firstPause).UnixNano())
		return b.failures.CompareAndSwap(0, 1)
	case !info.BytesReceived:
		return false // the caller gave up
	}
	b.silent.Store(0)
	return b.failures.Swap(0) > 0
}

// tryProbe claims the one call that an ejected peer gets after a pause. It doubles the pause in
// advance, in case the probe fails.
func (b *breaker) tryProbe(now time.Time) bool {
	next, failures := b.next.Load(), b.failures.Load()
	if failures == 0 || now.UnixNano() < next {
		return false
	}
	pause := min(firstPause<<min(failures, 10), idleTimeout/2)
	return b.next.CompareAndSwap(next, now.Add(pause).UnixNano()) && b.failures.CompareAndSwap(failures, failures+1)
}
