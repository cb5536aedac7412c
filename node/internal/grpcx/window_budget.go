package grpcx

import (
	"cmp"
	"sync/atomic"
	"time"
)

// A stream starts with a small window. The window grows while its receiver keeps up with a distant
// sender, as long as the [Budget] has memory left, and it shrinks again when the receiver slows down.
// Nothing here blocks or ends a stream: a sender that has used up its window simply waits. The other
// end needs only standard HTTP/2.
//
// HTTP/2 cannot take back a window, so each increase is reserved. The initial windows are not, because most streams
// are idle and hold nothing. The budget can thus be exceeded, which package inflight handles.

const (
	minWindow = 64 << 10 // gRPC ignores smaller ones

	// Each of these is a divisor of the memory limit.
	initialShare = 1024 // the initial window of one stream
	messageShare = 8    // the messages that a proxy holds whole; those kept for a retry, and unconfirmed data, each get as much again

	// Large headers get as much as messages do, but at least enough to parse one HTTP response with the largest head.
	minHeaderMemory = 8 << 20

	// Windows may grow by half of the memory less overhead, or by an eighth if that is more. The overhead
	// is for the heap of the node itself and for the fixed buffers of streams, which do not scale down.
	overhead = 24 << 20

	// A stream whose StreamRTT is below farRTT may use only a part of the memory for growth. It loses little by
	// that, and it cannot give a window back while it is idle.
	farRTT  = 50 * time.Millisecond
	nearRTT = farRTT / 16

	defaultMemory = 1 << 30
)

// A Budget is the memory that the streams of one node share. It is safe for concurrent use.
type Budget struct {
	initial  int64
	memory   atomic.Int64
	growth   atomic.Int64 // bytes by which windows exceed their initial size
	messages atomic.Int64 // bytes of large messages that are being passed on, and those passed to Queue
	kept     atomic.Int64 // bytes passed to Keep
	retained atomic.Int64 // bytes passed to Retain
	headers  atomic.Int64 // bytes passed to ResizeHeaders
}

// NewBudget returns a budget of the given number of bytes; 0 selects 1 GiB.
func NewBudget(memory int64) *Budget {
	memory = cmp.Or(memory, defaultMemory)
	b := &Budget{initial: max(minWindow, memory/initialShare)}
	b.memory.Store(memory)
	return b
}

// SetMemory changes the size of the budget. The initial window stays, because gRPC fixes it for each server.
func (b *Budget) SetMemory(memory int64) { b.memory.Store(cmp.Or(memory, defaultMemory)) }

// Initial returns the initial window of a stream whose window may grow to limit.
// Data beyond the initial window can take one more round trip.
func (b *Budget) Initial(limit int32) int32 { return int32(min(int64(limit), b.initial)) } //nolint:gosec // at most limit

// Queue adds n, which may be negative, to the bytes of messages that wait to be written.
func (b *Budget) Queue(n int64) { b.messages.Add(n) }

// Keep adds n, which may be negative, to the bytes of requests that are kept for a retry. They have a share
// of their own, so that the estimates for other messages cannot make a call fail.
func (b *Budget) Keep(n int64) { b.kept.Add(n) }

// CanKeep reports whether n more bytes of kept requests are within the budget.
func (b *Budget) CanKeep(n int64) bool { return b.kept.Load()+n <= b.memory.Load()/messageShare }

// CanSpool reports whether paused tunnels may keep more bytes. Those were in windows a moment ago, so they have no share of
// their own, and the whole memory is their limit.
func (b *Budget) CanSpool() bool { return b.kept.Load() < b.memory.Load() }

// Retain adds n, which may be negative, to the bytes that resumable connections keep until their peers confirm them.
func (b *Budget) Retain(n int64) { b.retained.Add(n) }

// RetainLimit returns how many bytes a connection may retain that has own bytes already. Like a window's growth, that is
// half of what the others leave.
func (b *Budget) RetainLimit(own int64) int64 {
	usedByOthers := b.retained.Load() - own
	return max(0, b.memory.Load()/messageShare-usedByOthers) / 2
}

// ResizeHeaders changes one reservation for large headers from own bytes to n, and reports whether the budget allows that.
// It can always shrink. To grow, it must leave as much again for others, up to an eighth of the share, so that the
// largest headers do not crowd out smaller ones.
func (b *Budget) ResizeHeaders(own, n int64) bool {
	share := max(b.memory.Load()/messageShare, minHeaderMemory)
	limit := share - min(n, share/8)
	for {
		used := b.headers.Load()
		if n > own && used-own+n > limit {
			return false
		}
		if b.headers.CompareAndSwap(used, used-own+n) {
			return true
		}
	}
}

// growthFor returns by how many bytes the window of a stream may exceed its initial size. own is the growth that the
// stream already has. The result is half of what the other streams leave, so that busy streams converge on equal
// windows and a new one finds capacity.
func (b *Budget) growthFor(own int64, rtt time.Duration) int64 {
	part := float64(min(max(rtt, nearRTT), farRTT)) / float64(farRTT)
	memory := b.memory.Load()
	available := int64(part * float64(max(memory/2-overhead, memory/8)))
	usedByOthers := b.growth.Load() - own
	return max(0, available-usedByOthers) / 2
}

// Fits reports whether n more bytes of messages are within the budget.
func (b *Budget) Fits(n int64) bool { return b.messages.Load()+n <= b.memory.Load()/messageShare }
