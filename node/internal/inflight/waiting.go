package inflight

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// This file has what the tracker knows about connections that wait for their callers to return.

// Hold is the request header of a tunnel whose connection carries no other service, and the response header in which the
// provider then states the route's hold, in seconds. A connection ends as a whole, because otherwise the bytes of a call
// that has ended would be sent hours later. A shared connection therefore has no hold.
const Hold = "g2g-hold"

// ParseHold returns the duration in the response header [Hold], or zero if it is malformed.
func ParseHold(value string) time.Duration {
	seconds, err := strconv.ParseUint(value, 10, 32)
	if err != nil {
		return 0
	}
	return min(time.Duration(seconds)*time.Second, patience.MaxHold)
}

// OfferHold gives the connection of an inbound tunnel the hold of its route, if the caller has asked for that. It returns
// the response headers, which may be nil.
func (c *Call) OfferHold(ctx context.Context, hold time.Duration) metadata.MD {
	if len(metadata.ValueFromIncomingContext(ctx, Hold)) == 0 {
		return nil
	}

	t := c.rule.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	c.conn.hold = hold
	c.conn.heldService = c.rule.service
	return metadata.Pairs(Hold, strconv.FormatInt(int64(hold/time.Second), 10))
}

// SetConfirm sets the function that blocks until the caller has confirmed all that was written to the connection so far,
// or until its context ends.
func (c *Conn) SetConfirm(confirm func(context.Context)) {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	c.confirm = confirm
}

// HoldUntilConfirmed keeps a finished tunnel open until its caller has the last bytes, or until ctx ends. Only an open call
// is held, and only an open call is ended if its caller loses access. flush must block until gRPC has written those bytes.
// If the connection has no hold, HoldUntilConfirmed returns at once.
func (c *Call) HoldUntilConfirmed(ctx context.Context, flush func()) {
	t := c.rule.tracker
	t.mu.Lock()
	hold, confirm := c.conn.hold, c.conn.confirm
	t.mu.Unlock()

	if hold > 0 && confirm != nil {
		flush()
		confirm(ctx)
	}
}

// Hold returns how long the connection may wait for its caller, or zero if the default applies. A route that is draining
// or has been replaced holds nothing, so that a caller that does not return cannot block maintenance.
func (c *Conn) Hold() time.Duration {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	if c.hold == 0 {
		return 0
	}
	for call := range c.tracked {
		if r := call.rule; r.service != c.heldService || r.draining || r.retired {
			return 0
		}
	}
	return c.hold
}

// CallsByService counts the calls in flight on the connection.
func (c *Conn) CallsByService() map[string]int {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	counts := map[string]int{}
	for call := range c.tracked {
		counts[call.rule.service]++
	}
	return counts
}

// SetWaiting records since when the connection has waited for its caller, or that it works if since is zero. retained is
// the number of bytes that it keeps for that caller.
func (c *Conn) SetWaiting(since time.Time, retained int64) {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	c.waiting = since
	c.retained = retained
}

// displaceWaiting closes the connection with calls that has waited longest, and reports whether there was one. Unless
// member is zero, it considers only that member's. The caller holds the lock.
func (t *Tracker) displaceWaiting(member pki.ID) bool {
	var longest *Conn
	for c := range t.conns {
		if c.waiting.IsZero() || c.displaced || (longest != nil && longest.waiting.Before(c.waiting)) {
			continue
		}
		for call := range c.tracked { // all are from one member
			if member.IsZero() || call.peer == member {
				longest = c
			}
			break
		}
	}
	if longest == nil {
		return false
	}

	longest.displaced = true
	go longest.close() // it takes the lock
	return true
}

// Abandoned counts what was lost with the connections that the node has given up.
type Abandoned struct {
	Calls  int // that were open
	Closed int // connections that the program had closed, and whose data was not confirmed
}

// Abandon records that the node is about to close the connection, because its caller has not returned. Its calls end with
// the reason. undelivered says that the caller has not confirmed all data.
func (c *Conn) Abandon(reason string, undelivered bool) {
	t := c.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if undelivered {
		t.abandoned.Closed += c.closedUndelivered(time.Now())
	}
	t.abandoned.Calls += len(c.markAllAborted(status.New(codes.Canceled, reason))) // closing the connection aborts them
}

// Abandoned returns the counts since the node started.
func (t *Tracker) Abandoned() Abandoned {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.abandoned
}
