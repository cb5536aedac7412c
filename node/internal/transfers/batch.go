package transfers

import (
	"cmp"
	"time"
)

// Batch sizes, in bytes.
const (
	MinBatch   = 2 << 10
	firstBatch = 4 << 10
	MaxBatch   = 56 << 10 // fits in one message
	MaxBulk    = 4 << 20  // a bulk batch exceeds MaxBatch, and takes several messages
)

const (
	// batchTime is how long one batch should occupy the link. Gossip waits behind it.
	batchTime = 200 * time.Millisecond
	// slowTransfer is the duration from which a batch stops growing, whatever the cause.
	slowTransfer = time.Second
)

// BulkLimit returns the largest batch for a rate limit in bytes per second. It is MaxBatch at the
// default rate, and at higher ones what the rate allows in batchTime. A node fetches one batch at a time
// and sends at most four, so batches hold at most five times MaxBulk, however many peers it has.
func BulkLimit(rate float64) int { return min(max(int(rate*batchTime.Seconds()), MaxBatch), MaxBulk) }

// A Link adapts the batch size to the path from one peer. The zero Link is ready to use.
//
// To fill a fast link, batches are large rather than pipelined. Each request depends on the cursor in the previous
// response, so a pipeline would need several cursors per peer. One batch at a time also bounds the receiver's
// memory, and leaves the link idle while the batch is stored.
type Link struct {
	// Limit is the largest batch, if it exceeds MaxBatch. It may change between two transfers.
	Limit int

	batch   int
	extra   int           // a larger size for the next request only
	slow    bool          // a batch has taken too long
	fastest time.Duration // the shortest transfer, which approximates the cost of an empty one
}

// Batch returns how many bytes to request.
func (l *Link) Batch() int {
	wanted := max(cmp.Or(l.batch, firstBatch), l.extra)
	return min(wanted, max(l.Limit, MaxBatch))
}

// Received records a response of size bytes that arrived elapsed after its request, and adapts the batch
// size so that a batch occupies the link for at most about batchTime. Up to the maximum batch size, the
// batch stays at least as large as least. Received returns how long to leave the link idle for gossip.
func (l *Link) Received(size, least int, elapsed time.Duration) (pause time.Duration) {
	// If even the smallest batch is slow, the latency has risen.
	latencyRose := l.batch == MinBatch && elapsed > l.fastest+batchTime
	if l.fastest == 0 || elapsed < l.fastest || latencyRose {
		l.fastest = elapsed
	}
	l.extra = 0
	batch := l.Batch()
	busy := elapsed - l.fastest // approximates how long the data occupied the link
	growSlowly := l.slow || (elapsed >= batchTime/4 && l.Limit <= MaxBatch)
	switch {
	case busy > batchTime:
		l.slow = true
		// Shrink to what the link carries in batchTime, but by at most three quarters.
		batch = min(batch, max(batch/4, int(float64(size)*float64(batchTime)/float64(busy))))
	case busy >= batchTime/2 || elapsed >= slowTransfer: // the batch is large enough
	case 2*size < batch: // a short response does not show that the link can carry more
	case growSlowly:
		batch += batch / 4
	default:
		batch *= 2
	}
	// A bulk batch is at most twice what the link has just carried, so it does not outlast a sync.
	largest := max(min(l.Limit, 2*size), MaxBatch)
	l.batch = min(max(batch, least, MinBatch), largest)

	// The link stays idle for as long as it was busy, unless the batch was too brief to hold up gossip.
	timelyBulk := size > MaxBatch && busy <= batchTime
	if busy < batchTime/4 || timelyBulk {
		return 0
	}
	return min(busy, 2*slowTransfer)
}

// TimedOut records a transfer that did not finish in time, and shrinks the batch.
func (l *Link) TimedOut() {
	batch := l.Batch()
	if batch > MaxBatch { // the link may have become slower by any factor
		batch = firstBatch
	}
	l.batch = max(batch/4, MinBatch)
	l.extra = 0
	l.slow = true
}

// Enlarge makes the next request larger than size, the size of a request that may have been too small for
// an item. It reports false if size was already the maximum.
func (l *Link) Enlarge(size int) bool {
	if size < MaxBatch {
		l.extra = min(4*size, MaxBatch)
	}
	return size < MaxBatch
}
