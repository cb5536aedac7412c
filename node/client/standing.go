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
	// firstPause is for how long a peer that fails gets no calls. It doubles with each failure after that, up to half of rest.
	firstPause = time.Second
	// enoughSilent is how many calls in a row must end at their deadline, without a byte from the peer, for it to fail.
	enoughSilent = 3
)

// standing is how the calls to one peer ended lately. A peer that fails is out: calls go elsewhere, but for one after each pause, and it
// is back with the first answer.
type standing struct {
	failures atomic.Int32 // in a row; 0 while it is not out
	silent   atomic.Int32 // calls in a row
	next     atomic.Int64 // when a call may try it again, in Unix nanoseconds
}

func (s *standing) out() bool { return s.failures.Load() > 0 }

// note takes the end of a call, and tells whether the peer is out since, or back.
func (s *standing) note(now time.Time, info balancer.DoneInfo) (changed bool) {
	code := status.Code(info.Err)
	switch {
	case !info.BytesSent:
		return false // another connection gets it, or none
	case code == codes.Unavailable, len(info.Trailer[inflight.Unsent]) > 0,
		code == codes.DeadlineExceeded && !info.BytesReceived && s.silent.Add(1) >= enoughSilent:
		if s.out() {
			return false // try has counted it
		}
		s.next.Store(now.Add(firstPause).UnixNano())
		return s.failures.CompareAndSwap(0, 1)
	case !info.BytesReceived:
		return false // its caller gave it up
	}
	s.silent.Store(0)
	return s.failures.Swap(0) > 0
}

// try takes the one call that a peer which is out gets after a pause. The next comes after a longer one, unless this is answered.
func (s *standing) try(now time.Time) bool {
	next, failures := s.next.Load(), s.failures.Load()
	if failures == 0 || now.UnixNano() < next {
		return false
	}
	pause := min(firstPause<<min(failures, 10), rest/2)
	return s.next.CompareAndSwap(next, now.Add(pause).UnixNano()) && s.failures.CompareAndSwap(failures, failures+1)
}
