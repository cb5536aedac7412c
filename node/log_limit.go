package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/gossip"
)

// Refusals, and programs that fail at what others send, are events that others cause as often as they like. So many are told at once, then one each
// spacing: more would push all other events out of the list.
const (
	refusalsAtOnce = 50
	refusalSpacing = time.Minute
)

// A logLimiter lets some events through and counts those that it leaves out. It is safe for concurrent use.
type logLimiter struct {
	*rate.Limiter
	left atomic.Int64
}

func newRefusals() *logLimiter {
	return &logLimiter{Limiter: rate.NewLimiter(rate.Every(refusalSpacing), refusalsAtOnce)}
}

// worthTelling leaves out what is too many, and adds its number to the next one that is told. Refusals that a holder of a token causes have a limit of
// their own, beside those that anybody can cause.
func (l *eventLog) worthTelling(notice *gossip.Notice) bool {
	var limiter *logLimiter
	switch {
	case notice.Kind == gossip.KindHandler:
		limiter = l.handlers
	case notice.Kind == gossip.KindDenied:
		limiter = l.denials
	case notice.Kind == gossip.KindOverloaded:
		limiter = l.overloads
	case notice.Kind != gossip.KindRefused:
		return true
	case notice.Unproven:
		limiter = l.unproven
	default:
		limiter = l.refusals
	}
	if !limiter.Allow() {
		limiter.left.Add(1)
		return false
	}
	if left := limiter.left.Swap(0); left > 0 {
		notice.Detail += fmt.Sprintf(" (%d similar events suppressed)", left)
	}
	return true
}
