package transfers

import "time"

// Batch sizes, in bytes.
const (
	MinBatch   = 2 << 10
	firstBatch = 8 << 10
	MaxBatch   = 56 << 10
)

const (
	// batchTime is how long one batch should occupy the link. Gossip waits behind it.
	batchTime = 300 * time.Millisecond
	// slowTransfer is the duration from which a batch stops growing, whatever the cause.
	slowTransfer = time.Second
)

// A Link adapts the batch size to the path from one peer. The zero Link is ready to use.
type Link struct {
	batch   int
	fastest time.Duration // the shortest transfer, which approximates the cost of an empty one
}

// Batch returns how many bytes to request.
func (l *Link) Batch() int {
	if l.batch == 0 {
		return firstBatch
	}
	return l.batch
}

func (l *Link) resize(bytes int) { l.batch = min(max(bytes, MinBatch), MaxBatch) }

// Received records a response of size bytes that arrived elapsed after its request. The batch
// does not shrink below least. Received returns how long to leave the link idle.
func (l *Link) Received(size, least int, elapsed time.Duration) (pause time.Duration) {
	// If even the smallest batch is slow, the latency has risen.
	if l.fastest == 0 || elapsed < l.fastest || l.batch == MinBatch {
		l.fastest = elapsed
	}
	busy := elapsed - l.fastest
	switch batch := l.Batch(); {
	case busy > batchTime:
		l.resize(min(batch, max(least, batch/4, int(float64(size)*float64(batchTime)/float64(busy)))))
	case busy < batchTime/2 && elapsed < slowTransfer && 2*size >= batch:
		l.resize(2 * batch)
	}
	if busy < batchTime/3 {
		return 0
	}
	return min(busy, 2*slowTransfer)
}

// TimedOut records a transfer that did not finish in time.
func (l *Link) TimedOut() { l.resize(l.Batch() / 4) }

// Enlarge doubles the batch so that a larger item fits. It reports false if the batch is at its limit.
func (l *Link) Enlarge() bool {
	before := l.Batch()
	l.resize(2 * before)
	return l.batch > before
}
