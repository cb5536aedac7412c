package inflight

import (
	"sync/atomic"

	"google.golang.org/grpc"
)

// writeQuota is how many bytes gRPC queues for a stream before it makes the next message wait.
const writeQuota = 64 << 10

// A gauge counts bytes, and stops at zero. A negative value means that its connection is closed.
type gauge struct{ atomic.Int64 }

// add adds n, which may be negative, and returns the actual change.
func (g *gauge) add(n int64) int64 {
	for {
		old := g.Load()
		next := max(0, old+n)
		if old < 0 || old == next {
			return 0
		}
		if g.CompareAndSwap(old, next) {
			return next - old
		}
	}
}

// Queued records that a message of n bytes was passed to gRPC. The message stays in memory until the
// client reads it, even after its call has ended.
func (c *Conn) Queued(n int) { c.addBacklog(int64(n), int64(n)) }

// Written records that n bytes were written to the socket. They include framing, which gradually
// cancels the messages that gRPC dropped instead of writing.
func (c *Conn) Written(n int) { c.Queued(-n) }

// addBacklog adds n bytes to the connection's backlog, and certain bytes to the part of the backlog that counts toward
// the budget. Both may be negative.
func (c *Conn) addBacklog(n, certain int64) {
	c.backlog.add(n)
	if change := c.certain.add(certain); change != 0 {
		c.tracker.config.Budget.Queue(change)
	}
}

// MayQueue reports whether the budget has capacity for every call of the node to fill its write queue in gRPC. It assumes
// that they all will, because data that is queued cannot be taken back.
func (c *Call) MayQueue() bool {
	// One piece of a message can exceed the quota, and the next waits in SendMsg.
	return c.FitsEveryCall(2 * writeQuota)
}

// FitsEveryCall reports whether the budget has capacity for n more bytes in every call of the node.
func (c *Call) FitsEveryCall(n int64) bool { return c.Budget().Fits(c.rule.tracker.calls.Load() * n) }

// Respond sends a message of the given size to the caller, and accounts for its memory.
func (c *Call) Respond(stream grpc.ServerStream, m any, size int) error {
	queued, certain := int64(size), int64(size)
	s, ok := grpc.ServerTransportStreamFromContext(stream.Context()).(interface{ SendCompress() string })
	_, prepared := m.(*grpc.PreparedMsg) // gRPC sends it as it is
	if !prepared && ok && s.SendCompress() != "" && s.SendCompress() != "identity" {
		certain = 0 // gRPC compresses the message, so the size that it queues is unknown
		if !c.rule.tracker.config.OwnsHeap {
			queued = 0 // the heap includes the application's data, so its size cannot correct a guess that is too high
		}
	}
	c.conn.addBacklog(queued, certain)
	c.Sending(Response, size)
	err := stream.SendMsg(m)
	c.Sent(Response)
	if err != nil {
		c.conn.addBacklog(-queued, -certain)
		return err
	}
	c.queued.Store(queued)
	c.responded.Add(int64(size))
	return nil
}

// dropResponses takes out of the backlog the responses that gRPC drops when the caller cancels. The budget gets back
// the most that gRPC can have queued for the call, because any bytes left over would stay reserved for as long as the
// connection lasts.
func (c *Call) dropResponses() {
	if last := c.queued.Load(); last > 0 {
		c.conn.addBacklog(-last, -last-writeQuota)
	}
}
