package inflight

import "time"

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
		earlierData := max(0, time.Until(c.conn.arrival))
		transit := earlierData + time.Duration(min(n, maxInTransit))*time.Second/slowestRate
		c.conn.arrival = time.Now().Add(min(transit, maxTransit))
	}
}

// Unconfirmed reports whether the connection must stay open until the member closes it, which confirms
// that it has received everything.
func (c *Conn) Unconfirmed() bool {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	return time.Now().Before(c.arrival)
}

// Undelivered counts the unconfirmed connections, and the calls whose data has not been passed on.
func (t *Tracker) Undelivered() (conns, calls int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for conn := range t.conns {
		if time.Now().Before(conn.arrival) {
			conns++
		}
		for c := range conn.tracked {
			if c.undelivered != nil && c.undelivered() {
				calls++
			}
		}
	}
	return conns, calls
}
