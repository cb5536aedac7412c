package inflight

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
)

// Data that gRPC has accepted can still be on its way. These bounds are pessimistic, because they
// delay only a stop whose caller does not respond.
const (
	slowestRate  = 4 << 10   // bytes per second
	maxInTransit = 256 << 10 // bytes of one call, on a slow path
	maxTransit   = 2 * time.Minute
)

// WatchDelivery sets a function that reports whether the program has closed the call's connection, and
// its data has not been passed on. The function must not block.
func (c *Call) WatchDelivery(undelivered func() bool) {
	c.rule.tracker.mu.Lock()
	defer c.rule.tracker.mu.Unlock()
	c.undelivered = undelivered
}

// InTransit records that the call has passed the last of n bytes to gRPC. For as long as they could take
// to arrive, the member's connection is unconfirmed.
func (c *Call) InTransit(n int) {
	c.rule.tracker.mu.Lock()
	defer c.rule.tracker.mu.Unlock()
	if c.conn.kind == Member {
		c.conn.arrival = latestArrival(time.Now(), c.conn.arrival, int64(n))
	}
}

// responsesInTransit is like InTransit for the responses of a call that has ended. gRPC accepts a whole message at once,
// so a call can end long before its response arrives. The caller holds the lock.
func (c *Call) responsesInTransit(now time.Time) {
	listener := c.undelivered != nil // it uses InTransit
	if c.conn.kind == Member && !listener {
		c.conn.responseArrival = latestArrival(now, c.conn.responseArrival, c.responded.Load()+c.BytesSent.Load())
	}
}

// latestArrival returns when n bytes will have arrived, if they follow data that arrives by earlier.
func latestArrival(now, earlier time.Time, n int64) time.Time {
	transit := time.Duration(min(n, maxInTransit)) * time.Second / slowestRate
	if earlier.After(now) {
		transit += earlier.Sub(now)
	}
	return now.Add(min(transit, maxTransit))
}

// Unconfirmed reports whether the connection must stay open until the member closes it, which confirms
// that it has received everything.
func (c *Conn) Unconfirmed() bool {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	return c.unconfirmed(time.Now())
}

func (c *Conn) unconfirmed(now time.Time) bool {
	return mayBeInTransit(now, c.arrival) || mayBeInTransit(now, c.responseArrival)
}

// mayBeInTransit reports whether data that should arrive by the given time can still be on its way. Nothing moves
// during an outage, so it allows for the longest one that a caller waits out.
func mayBeInTransit(now, arrival time.Time) bool { return now.Before(arrival.Add(patience.Limit)) }

// Undelivered counts the unconfirmed connections, and those that the program has closed and whose data may not have
// arrived. The second count excludes responses, because their loss is an error only for the caller.
func (t *Tracker) Undelivered() (unconfirmed, closed int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for conn := range t.conns {
		if conn.unconfirmed(now) {
			unconfirmed++
		}
		closed += conn.closedUndelivered(now)
	}
	return unconfirmed, closed
}

// closedUndelivered is the second count of [Tracker.Undelivered] for one connection. The caller holds the lock.
func (c *Conn) closedUndelivered(now time.Time) (closed int) {
	if mayBeInTransit(now, c.arrival) {
		closed++
	}
	for call := range c.tracked {
		if call.undelivered != nil && call.undelivered() {
			closed++
		}
	}
	return closed
}
