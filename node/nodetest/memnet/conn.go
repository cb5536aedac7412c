package memnet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// inFlight is the number of unread bytes in one direction at which writes block.
const inFlight = 1 << 20

// conn is one end of a connection.
type conn struct {
	in, out       *half
	local, remote netip.AddrPort
}

// A Latency returns the current one-way delay. It is called for each segment, so it may vary, but
// segments still arrive in order.
type Latency func() time.Duration

// pair returns the two ends of a connection. there is the latency from ours to theirs, and back is
// the reverse.
func pair(local, remote netip.AddrPort, there, back Latency) (ours, theirs *conn) {
	out, in := newHalf(there), newHalf(back)
	return &conn{in: in, out: out, local: local, remote: remote}, &conn{in: out, out: in, local: remote, remote: local}
}

func (c *conn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *conn) Write(b []byte) (int, error) { return c.out.write(b) }

// Close closes both directions. The other end reads the remaining data and then EOF, and its writes
// are discarded.
func (c *conn) Close() error {
	if !c.in.abandon() {
		return net.ErrClosed
	}
	c.out.finish()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(&c.in.reading, t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.setDeadline(&c.out.writing, t)
	return nil
}

// half is one direction of a connection: a queue of segments that become readable when they are
// due.
//
// Due times never decrease along the queue, and last is the latest of them.
type half struct {
	latency Latency

	mu        sync.Mutex
	changed   *sync.Cond
	queue     []segment
	last      time.Time
	size      int  // bytes in the queue
	finished  bool // the writer has closed, so the queue ends with EOF
	abandoned bool // the reader has closed
	reset     bool // the reader's close has reached the writer
	reading   deadline
	writing   deadline
}

// segment is the data of one write. A segment with nil bytes marks EOF.
type segment struct {
	bytes []byte
	due   time.Time
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func newHalf(latency Latency) *half {
	h := &half{latency: latency}
	h.changed = sync.NewCond(&h.mu)
	return h
}

// arrival returns when data sent now will arrive. h.mu must be held.
func (h *half) arrival(now time.Time) time.Time {
	if at := now.Add(h.latency()); at.After(h.last) {
		h.last = at
	}
	return h.last
}

// at calls then at the time due, and wakes all waiters. A segment's due time is set before its
// timer, so the timer never fires early. h.mu must be held.
func (h *half) at(now, due time.Time, then func()) {
	if !due.After(now) {
		then()
		h.changed.Broadcast()
		return
	}
	time.AfterFunc(due.Sub(now), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		then()
		h.changed.Broadcast()
	})
}

// write queues b, and blocks while inFlight bytes are unread.
func (h *half) write(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sent := 0; ; {
		switch {
		case h.finished:
			return sent, net.ErrClosed
		case h.reset:
			return sent, syscall.EPIPE
		case h.writing.passed():
			return sent, os.ErrDeadlineExceeded
		case sent == len(b):
			return sent, nil
		case h.size >= inFlight:
			h.changed.Wait()
			continue
		}
		n := min(len(b)-sent, inFlight-h.size)
		h.send(append([]byte(nil), b[sent:sent+n]...))
		sent += n
	}
}

// send queues b as one segment, and wakes the reader when it is due. A nil b marks EOF. h.mu must be held.
func (h *half) send(b []byte) {
	now := time.Now()
	due := h.arrival(now)
	h.queue = append(h.queue, segment{bytes: b, due: due})
	h.size += len(b)
	h.at(now, due, func() {})
}

// read blocks until the first segment is due, and then reads from it.
func (h *half) read(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		switch {
		case h.abandoned:
			return 0, net.ErrClosed
		case h.reading.passed():
			return 0, os.ErrDeadlineExceeded
		case len(h.queue) > 0 && !time.Now().Before(h.queue[0].due):
			return h.take(b)
		}
		h.changed.Wait()
	}
}

// take reads from the first segment. It leaves an EOF marker in the queue.
func (h *half) take(b []byte) (int, error) {
	first := &h.queue[0]
	if first.bytes == nil {
		return 0, io.EOF
	}
	n := copy(b, first.bytes)
	first.bytes = first.bytes[n:]
	h.size -= n
	if len(first.bytes) == 0 {
		h.queue[0] = segment{}
		h.queue = h.queue[1:]
	}
	h.changed.Broadcast()
	return n, nil
}

// finish closes the writing end.
func (h *half) finish() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.finished {
		h.finished = true
		h.send(nil)
		h.changed.Broadcast()
	}
}

// abandon closes the reading end, and reports whether it was open.
func (h *half) abandon() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.abandoned {
		return false
	}
	h.abandoned = true
	h.queue = nil
	h.size = 0
	h.changed.Broadcast()
	now := time.Now()
	// The writer learns of the close only after the latency has passed.
	h.at(now, h.arrival(now), func() { h.reset, h.queue = true, nil })
	return true
}

// setDeadline sets d, which is h.reading or h.writing. It wakes blocked calls now, and again when the deadline passes.
func (h *half) setDeadline(d *deadline, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: at}
	if wait := time.Until(at); !at.IsZero() && wait > 0 {
		d.timer = time.AfterFunc(wait, func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.changed.Broadcast()
		})
	}
	h.changed.Broadcast()
}
