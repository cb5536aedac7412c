package transport

import (
	"math"
	"time"
)

const (
	minSendWindow = 64 << 10
	queueTarget   = 250 * time.Millisecond // how long data may wait on a path
	maxPathDelay  = 750 * time.Millisecond
	maxPause      = 30 * time.Second // between receipts whose times can be compared
)

// A receipt says how many bytes the peer has read, and when by its own clock, in milliseconds.
// Both values wrap.
type receipt struct {
	offset uint32
	time   uint16
}

// A sendWindow limits the bytes in transit to what the path delivers in one round trip plus queueTarget.
type sendWindow struct {
	sent      uint32
	last      receipt
	lastAt    time.Time // zero until the peer has sent a receipt
	delivered float64   // bytes, as of last; see decayed

	rtt     time.Duration // the shortest so far
	foreign time.Duration // a further delay that other traffic may cause
	timed   uint32        // the offset whose round trip is being measured
	timedAt time.Time
}

func (w *sendWindow) inTransit() uint32 { return w.sent - w.last.offset }

// decayed returns the size of the window after the given time without deliveries. The size decays exponentially, so at
// a steady rate it equals the bytes that are delivered within one time constant.
func (w *sendWindow) decayed(after time.Duration) float64 {
	timeConstant := min(w.rtt+w.foreign, maxPathDelay) + queueTarget
	return w.delivered * math.Exp(-after.Seconds()/timeConstant.Seconds())
}

// full reports whether the sender must wait. It is always false until the peer has sent a receipt.
func (w *sendWindow) full(now time.Time) bool {
	return w.mayBeFull() && float64(w.inTransit()) >= w.decayed(now.Sub(w.lastAt))
}

// mayBeFull is the part of full that needs no time, so that most writes are spared a reading of the clock.
func (w *sendWindow) mayBeFull() bool { return !w.lastAt.IsZero() && w.inTransit() >= minSendWindow }

// send records a write of n bytes, and starts to time its round trip unless a measurement is in progress.
func (w *sendWindow) send(now time.Time, n int) {
	// With so little in transit, the peer owes no receipt. A measurement in progress would include the idle time,
	// so it is restarted.
	idle := w.inTransit() < receiptBytes
	w.sent += uint32(n) //nolint:gosec // offsets wrap
	if idle || w.timedAt.IsZero() {
		w.timed, w.timedAt = w.sent, now
	}
}

// deliver records a receipt. It ignores one with an impossible offset.
func (w *sendWindow) deliver(now time.Time, r receipt) {
	acknowledged := r.offset - w.last.offset
	if acknowledged > w.inTransit() {
		return
	}
	pause := now.Sub(w.lastAt)
	if pause < maxPause { // receipts can arrive in bunches, so the peer's clock is the better measure
		pause = time.Duration(r.time-w.last.time) * time.Millisecond
	}
	w.delivered = w.decayed(pause) + float64(acknowledged)
	// The round trip is complete if this receipt covers the offset that is being timed.
	if !w.timedAt.IsZero() && w.timed-w.last.offset <= acknowledged {
		w.measured(now.Sub(w.timedAt))
		w.timedAt = time.Time{}
	}
	w.last, w.lastAt = r, now
}

// measured records an RTT sample. If the delay stays high although the window is at its minimum, other traffic may be
// the cause. Yielding to that traffic would starve this connection, so the extra delay counts as part of the path, and
// fades by a tenth with each later sample.
func (w *sendWindow) measured(rtt time.Duration) {
	if w.rtt == 0 || rtt < w.rtt {
		w.rtt = rtt
	}
	w.foreign -= w.foreign / 10
	if w.delivered < minSendWindow {
		w.foreign = min(rtt-w.rtt, maxPathDelay)
	}
}
