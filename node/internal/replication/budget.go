package replication

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
)

// A budget applies data.rate to one direction, and measures its traffic. The zero budget allows
// nothing. It is safe for concurrent use.
type budget struct {
	meter     base.Meter
	limiter   rate.Limiter
	overdrawn atomic.Pointer[time.Time] // when the budget was last overdrawn at the current rate; nil for never
}

// setRate sets the limit in bytes per second.
func (b *budget) setRate(limit config.Bytes) {
	if b.limiter.Limit() == rate.Limit(limit) {
		return
	}
	b.limiter.SetLimit(rate.Limit(limit))
	b.limiter.SetBurst(int(max(limit, transport.MaxMessage)))
	if excess := int(-b.limiter.Tokens()) - b.limiter.Burst(); excess > 0 {
		// Forgive the debt beyond one burst, because a low rate would take hours to pay for a bulk batch.
		b.limiter.ReserveN(time.Now(), -excess)
	}
	b.overdrawn.Store(nil)
}

// spend takes bytes from the budget. It may overdraw it, because the size of a response is not known
// in advance.
func (b *budget) spend(bytes int) {
	now := time.Now()
	b.limiter.ReserveN(now, min(bytes, b.limiter.Burst())) // a reservation above the burst would take nothing
	if b.limiter.TokensAt(now) < 0 {
		b.overdrawn.Store(&now)
	}
}

// debt returns how long an overdrawn budget needs to recover. It returns at most a second, because
// the rate can change.
func (b *budget) debt() time.Duration {
	if owed := -b.limiter.Tokens(); owed > 0 {
		return time.Duration(float64(time.Second) * min(1, owed/float64(b.limiter.Limit())))
	}
	return 0
}

// isExhausted reports whether the budget is overdrawn by a whole burst.
func (b *budget) isExhausted() bool { return b.limiter.Tokens() <= -float64(b.limiter.Burst()) }

// maxBatch returns the largest batch of samples that the rate allows.
func (b *budget) maxBatch() int { return transfers.BulkLimit(float64(b.limiter.Limit())) }

// usage returns the recent bytes per second, and whether the limit holds them back. A rate of 80% of the limit
// counts as limited too: if two nodes have the same limit, only the receiver overdraws its budget.
//
// The node reports only its own limit. A peer's refusal can also mean that the peer has no free transfer slot or is
// loading data.
func (b *budget) usage(now time.Time) (recent uint64, limited bool) {
	recent = b.meter.Rate(now)
	overdrawnAt := b.overdrawn.Load()
	limit := float64(b.limiter.Limit())
	recentlyOverdrawn := overdrawnAt != nil && now.Sub(*overdrawnAt) < quietPeriod
	overdrawn := recentlyOverdrawn || b.limiter.TokensAt(now) < 0
	return recent, limit > 0 && (overdrawn || float64(recent) >= 0.8*limit)
}
