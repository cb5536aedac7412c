package direct

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

// Values of the peer's count before it has arrived, and when it never will.
const uncounted, lostCount = math.MaxUint64, math.MaxUint64 - 1

// closeWait is how much longer a peer's close may take through the relay than on the new socket.
const closeWait = 2 * time.Second

// A movable is a byte stream that can continue on another socket, once. Each end switches its writes
// and sends the number of bytes that it wrote to the first socket. The other reads exactly that many
// there. The addresses remain those of the first socket.
//
// Each end can close the first socket once it has read its share, because a relay delivers everything that precedes
// an EOF, and the other direction is empty by then.
type movable struct {
	net.Conn                 // the first socket
	open     context.Context // ends with Close
	cancel   context.CancelFunc
	drained  chan struct{} // closed when reads switch

	beforeWrite func([]byte) // may be nil; constant once the stream is in use

	reading sync.Mutex
	writing sync.Mutex
	written uint64 // guarded by writing
	broken  bool   // a write has failed; guarded by writing

	mu              sync.Mutex
	next            net.Conn
	in, out         net.Conn // the sockets in use; out changes with writing held too
	pending         net.Conn // a pipe that blocks while the peer's count may still arrive
	read, count     uint64   // bytes on the first socket: so far, and in all
	readBy, writeBy time.Time
}

// newMovable returns a stream on its first socket, from which read bytes have been taken already.
func newMovable(first net.Conn, read uint64) *movable {
	c := &movable{Conn: first, in: first, out: first, read: read, count: uncounted, drained: make(chan struct{})}
	c.open, c.cancel = context.WithCancel(context.Background())
	return c
}

// move continues the stream on next, if the other end proves itself there by the deadline. It returns
// when this end is done with the first socket. After a failure, the stream continues on the first
// socket, unless this end has sent or received a count. It is then closed. If the cause was that either
// end closed the stream, the error is [context.Canceled].
func (c *movable) move(next net.Conn, p prover, deadline time.Time) error {
	// Closing decided unblocks a Read that waits on pending for the peer's count.
	pending, decided := net.Pipe()
	fail := func(err error) error {
		_, _ = next.Close(), decided.Close()
		// The cause may be that the peer closed the stream, which arrives later through the relay.
		base.Sleep(c.open, closeWait)
		return cmp.Or(c.open.Err(), err)
	}

	c.mu.Lock()
	c.next, c.pending = next, pending
	err := cmp.Or(c.open.Err(), pending.SetReadDeadline(c.readBy))
	c.mu.Unlock()
	if err == nil {
		err = p.greet(next, deadline)
	}
	if err != nil {
		return fail(err)
	}

	// The edge switches first. The caller switches once it has the edge's count.
	if p.edge {
		c.switchWrites(p)
	}

	// There is no deadline, because the peer may have switched already.
	count, err := p.receive(next, countMessage)
	if err != nil && p.edge { // the edge has switched its writes, so it cannot return to the first socket
		c.update(func() { c.count = lostCount })
		return cmp.Or(fail(err), c.Close())
	} else if err != nil {
		return fail(err)
	}

	c.update(func() { c.count = count })
	_ = decided.Close()
	if !p.edge {
		c.switchWrites(p)
	}

	select {
	case <-c.drained:
		// A relay delivers what precedes an EOF, and the other direction is empty.
		_ = c.Conn.Close()
		return nil
	case <-c.open.Done():
		return c.open.Err()
	}
}

// switchWrites sends the number of bytes that were written to the first socket, and directs later writes to the next
// one.
func (c *movable) switchWrites(p prover) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.broken { // gRPC has stopped writing, and waits for a read to fail
		_ = c.next.Close()
	}
	_ = p.send(c.next, countMessage, c.written) // if this fails, later reads and writes fail too
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = c.next
	_ = c.out.SetWriteDeadline(c.writeBy)
}

// update calls f with the lock held, and then switches the reads if the first socket is drained.
func (c *movable) update(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	if c.read > c.count {
		_ = c.Conn.Close() // Read reports the mismatch
	} else if c.read == c.count && !base.IsClosed(c.drained) {
		c.in = c.next
		_ = c.in.SetReadDeadline(c.readBy)
		close(c.drained)
		_ = c.Conn.SetReadDeadline(time.Unix(1, 0)) // interrupts Read
	}
}

func (c *movable) Read(b []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	if !base.IsClosed(c.drained) {
		// If the reads have switched meanwhile, an empty result is only the interruption, and the next socket has the
		// data.
		if n, err := c.readFirst(b); n > 0 || !base.IsClosed(c.drained) {
			return n, err
		}
	}
	return c.next.Read(b)
}

// readFirst reads from the first socket and counts the bytes. If that socket ends during a move, it waits for the
// peer's count, and closes the stream if the count differs from the bytes that were read.
func (c *movable) readFirst(b []byte) (int, error) {
	var pending net.Conn
	n, err := c.Conn.Read(b)
	c.update(func() {
		c.read += uint64(n) //nolint:gosec // not negative
		pending = c.pending
	})
	if n > 0 {
		return n, nil // the next read repeats any error
	}
	if err == nil || pending == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return 0, err
	}
	if _, err := pending.Read(b); !errors.Is(err, io.EOF) { // the end of the socket can overtake the count
		return 0, err
	}
	var mismatch bool
	c.update(func() { mismatch = c.count != uncounted && c.read != c.count })
	if mismatch {
		_ = c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return 0, err
}

func (c *movable) Write(b []byte) (int, error) {
	if c.beforeWrite != nil {
		c.beforeWrite(b)
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	n, err := c.out.Write(b)
	c.written += uint64(n) //nolint:gosec // not negative
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.broken = true
	}
	return n, err
}

// Unwrap returns the socket that writes go to.
func (c *movable) Unwrap() net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out
}

// Close closes both sockets.
func (c *movable) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel()
	if c.next != nil {
		_ = c.next.Close()
	}
	_ = c.Conn.Close() // either socket may be closed already
	return nil
}

func (c *movable) SetDeadline(t time.Time) error {
	return cmp.Or(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *movable) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readBy = t
	if c.pending != nil {
		_ = c.pending.SetReadDeadline(t)
	}
	return c.in.SetReadDeadline(t)
}

func (c *movable) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeBy = t
	return c.out.SetWriteDeadline(t)
}
