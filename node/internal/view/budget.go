package view

import "time"

const (
	recordSpacing = 2 * time.Second // average interval between new records from one peer
	recordBurst   = 4               // new records accepted at once
)

// A budget is a token bucket that limits how often a peer's member record may change.
type budget struct {
	left float64 // tokens left as of at
	at   time.Time
}

// refilled returns the number of tokens available at now.
func (b budget) refilled(now time.Time) float64 {
	return min(recordBurst, b.left+now.Sub(b.at).Seconds()/recordSpacing.Seconds())
}

// spend takes one token.
func (b *budget) spend(now time.Time) {
	b.left = b.refilled(now) - 1
	b.at = now
}

// WaiveRateLimit lets the peer's next member record through, even if the peer has exceeded its rate limit.
func (e *Entry) WaiveRateLimit(now time.Time) {
	e.book.budget = budget{max(1, e.book.budget.refilled(now)), now}
}
