package inflight

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/proto/reason"
)

// announceTime is how long callers have to learn of a drain before it refuses calls that they may be unable to repeat
// elsewhere. The command that waits for a drain relies on this value.
const announceTime = 2 * time.Second

// SetDraining makes the rule refuse new calls, or accept them again. Calls in flight are not affected. From announceTime
// after that, the number of running calls of a draining rule can only fall. If the callers already know of the drain, it
// can only fall from the start.
//
// Notifying the callers is not enough, because that takes time and they try draining routes as a
// last resort. The refusal and the count of running calls share a lock, so a count of zero then means that the
// backend can stop.
func (r *Rule) SetDraining(draining, known bool) {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	if draining && !r.draining && !known {
		r.announced = time.Now().Add(announceTime)
	}
	r.draining = draining
}

// drainRefuses reports whether a drain refuses a new call. The caller holds the lock.
func (r *Rule) drainRefuses(ctx context.Context, method string) bool {
	if !r.draining {
		return false
	}
	// A caller can always repeat a tunnel or a single request, but may not have kept a stream of requests.
	repeatable := method == "" || r.stats.methods.TakesOneRequest(method)
	spared := !repeatable && HasAlternative(ctx) && time.Now().Before(r.announced)
	return !spared
}

// SentSeveralRequests records that the call was a stream of requests. Only the goroutine that calls [Call.End] may call it.
func (c *Call) SentSeveralRequests() { c.severalRequests = true }

func (r *Rule) errDraining() error {
	return status.Errorf(codes.Unavailable, reason.DrainingFormat, r.service)
}

// IsDraining reports whether err is the refusal of a route that is draining.
func IsDraining(err error) bool {
	_, draining := reason.Match(reason.DrainingFormat, status.Convert(err).Message())
	return draining
}
