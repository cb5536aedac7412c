package transfers

import (
	"testing"
	"time"
)

// A batch fills a fast link, whatever its latency, and leaves a slow one idle for gossip.
func TestLinkAdapts(t *testing.T) {
	for _, c := range []struct {
		name           string
		bytesPerSecond int
		rtt            time.Duration
		least, most    int // bounds of the final batch size
	}{
		{"LAN", 100 << 20, time.Millisecond, MaxBatch, MaxBatch},
		{"intercontinental", 10 << 20, 400 * time.Millisecond, MaxBatch, MaxBatch},
		{"128 kbit/s", 16_000, 20 * time.Millisecond, MinBatch, 6 << 10},
		{"512 kbit/s", 64_000, 100 * time.Millisecond, 6 << 10, 16 << 10},
	} {
		var link Link
		var sending, total time.Duration
		link.Received(100, 100, c.rtt) // a tiny response reveals the RTT
		for range 100 {
			busy := time.Duration(link.Batch()) * time.Second / time.Duration(c.bytesPerSecond)
			pause := link.Received(link.Batch(), 300, c.rtt+busy)
			sending += busy
			total += c.rtt + busy + pause
		}
		if got := link.Batch(); got < c.least || got > c.most {
			t.Errorf("%s: the batch is %d bytes, want %d to %d", c.name, got, c.least, c.most)
		}
		// A slow link must be idle for at least 40% of the time.
		if c.most < MaxBatch && sending > total*6/10 {
			t.Errorf("%s: the link is in use for %s out of %s", c.name, sending, total)
		}
	}
}

// Timeouts shrink the batch to MinBatch. It grows back if only the latency has risen, and a slow transfer does not shrink it
// below the size of the last item.
func TestLinkRecovers(t *testing.T) {
	var link Link
	link.Received(100, 100, time.Millisecond)
	for range 3 {
		link.TimedOut()
	}
	if link.Batch() != MinBatch {
		t.Errorf("the batch is %d bytes after timeouts, want MinBatch", link.Batch())
	}
	for range 20 { // the latency has grown, but the bandwidth is the same
		link.Received(link.Batch(), 100, 600*time.Millisecond)
	}
	if link.Batch() != MaxBatch || link.Enlarge(MaxBatch) {
		t.Errorf("the batch is %d bytes on a fast link, want MaxBatch and no further growth", link.Batch())
	}
	link.Received(40<<10, 40<<10, 5*time.Second) // one item of 40 KiB, which arrives slowly
	if link.Batch() < 40<<10 {
		t.Errorf("a batch of %d bytes does not hold the last item", link.Batch())
	}
}

// Enlarging a request that then returns nothing does not leave a large batch size on a link that may be slow.
func TestEnlargingIsTemporary(t *testing.T) {
	var link Link
	// Enlarge the request up to the maximum, with an empty response each time.
	for size := link.Batch(); link.Enlarge(size); link.Received(0, 0, time.Millisecond) {
		size = link.Batch()
	}
	if link.Batch() != firstBatch {
		t.Errorf("the batch is %d bytes after empty responses, want %d", link.Batch(), firstBatch)
	}
}

// With a raised rate, the batch grows as far as the link allows, and follows the link when it slows.
func TestBulkBatches(t *testing.T) {
	link := Link{Limit: BulkLimit(64 << 20)}
	// run makes 40 transfers over a link with the given bandwidth and an RTT of 100 ms, and returns the last pause. A bulk
	// batch times out after 2 s.
	run := func(bytesPerSecond int) (paused time.Duration) {
		for range 40 {
			busy := time.Duration(link.Batch()) * time.Second / time.Duration(bytesPerSecond)
			if link.Batch() > MaxBatch && busy > 2*time.Second {
				link.TimedOut()
			} else {
				paused = link.Received(link.Batch(), 300, 100*time.Millisecond+busy)
			}
		}
		return paused
	}
	for _, c := range []struct {
		bytesPerSecond, least, most int
		pauses                      bool
	}{ // in sequence on the same link, which slows down twice and then recovers
		{100 << 20, MaxBulk, MaxBulk, false},
		{4 << 20, 400 << 10, 900 << 10, false},
		{16_000, MinBatch, 6 << 10, true},
		{100 << 20, MaxBulk, MaxBulk, false},
	} {
		if paused := run(c.bytesPerSecond); link.Batch() < c.least || link.Batch() > c.most || (paused > 0) != c.pauses {
			t.Errorf("at %d B/s: the batch is %d bytes with a pause of %s, want %d to %d bytes and a pause: %t",
				c.bytesPerSecond, link.Batch(), paused, c.least, c.most, c.pauses)
		}
	}
	link.Limit = BulkLimit(256 << 10) // the default rate
	if link.Batch() != MaxBatch {
		t.Errorf("the batch is %d bytes at the default rate, want MaxBatch", link.Batch())
	}
	link.Limit = MaxBulk
	link.Received(25, 100, 100*time.Millisecond) // an almost empty response, as at the end of a sync
	if link.Batch() != MaxBatch {
		t.Errorf("the batch is %d bytes after the sync has ended, want MaxBatch", link.Batch())
	}
}
