package proxy

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// pipeChunks is how many chunks one direction of a pipe holds before Write blocks.
const pipeChunks = 4

// A pipe is one end of a buffered in-memory connection. It behaves like a TCP connection, so that a
// tunnel can treat a program in this process like any other.
//
// It holds the connection's deadlines, so they never end a stream.
type pipe struct {
	in, out       *flow
	local, remote net.Addr
	abortive      atomic.Bool // Close resets the connection; see SetLinger
	taken         int         // bytes; owned by the caller of take
}

// A flow is one direction of a pipe.
type flow struct {
	mu      sync.Mutex
	changed sync.Cond
	chunks  []*[]byte // from the buffer pool
	offset  int       // of the first unread byte in chunks[0]
	end     error     // what Read returns after the chunks; nil until the writer has ended
	moved   time.Time // of the last write, read or end

	readerClosed, writerClosed bool
	writing                    bool // a Write is in progress, with which no other may interleave
	drained                    bool // the reader waits for more, or has seen the end
	readBy, writeBy            deadline
}

type deadline struct {
	timer  *time.Timer
	passed bool
}

// newPipe returns the two ends of a pipe, whose local addresses are a and b.
func newPipe(a, b net.Addr) (atA, atB *pipe) {
	there, back := new(flow), new(flow)
	there.changed.L, back.changed.L = &there.mu, &back.mu
	there.moved = time.Now()
	return &pipe{in: back, out: there, local: a, remote: b}, &pipe{in: there, out: back, local: b, remote: a}
}

// update changes f with its lock held, and wakes the reader and the writers.
func (f *flow) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.changed.Broadcast()
}

// await blocks until there is data to read, or returns why there will be none. The caller holds the lock.
func (f *flow) await() error {
	for ; ; f.changed.Wait() {
		f.drained = len(f.chunks) == 0
		switch {
		case f.readerClosed:
			return net.ErrClosed
		case f.readBy.passed:
			return os.ErrDeadlineExceeded
		case len(f.chunks) > 0:
			f.moved = time.Now()
			f.changed.Broadcast() // the writer may be waiting for space
			return nil
		case f.end != nil:
			return f.end
		}
	}
}

func (p *pipe) Read(b []byte) (n int, err error) {
	f := p.in
	f.mu.Lock()
	defer f.mu.Unlock()
	// An empty read does not block, but it fails on a closed pipe.
	if len(b) > 0 || f.readerClosed {
		err = f.await()
	}
	for err == nil && n < len(b) && len(f.chunks) > 0 {
		copied := copy(b[n:], (*f.chunks[0])[f.offset:])
		n += copied
		f.offset += copied
		if f.offset == len(*f.chunks[0]) {
			chunks.Put(f.pop())
		}
	}
	return n, p.failure("read", err)
}

// take is like Read, but hands over a buffer from the pool instead of copying. The two must not be mixed.
func (p *pipe) take() (*[]byte, error) {
	f := p.in
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.await(); err != nil {
		return nil, err
	}
	p.taken += len(*f.chunks[0])
	return f.pop(), nil
}

// pop removes and returns the first chunk. The caller holds the lock.
func (f *flow) pop() *[]byte {
	first := f.chunks[0]
	f.chunks, f.offset = append(f.chunks[:0], f.chunks[1:]...), 0
	return first
}

// Write copies b into the pipe, and blocks while the pipe is full.
func (p *pipe) Write(b []byte) (n int, err error) {
	f := p.out
	f.mu.Lock()
	defer f.mu.Unlock()

	// One Write at a time owns the pipe, so that concurrent writes do not interleave while they wait for space.
	owner := false
	for err == nil && (n < len(b) || !owner) {
		last := len(f.chunks) - 1
		switch {
		case f.writerClosed:
			err = net.ErrClosed
		case f.writeBy.passed:
			err = os.ErrDeadlineExceeded
		case f.end != nil || f.readerClosed:
			err = syscall.EPIPE
		case !f.writing: // become the owner
			f.writing = true
			owner = true
		case owner && last >= 0 && len(*f.chunks[last]) < chunkSize: // fill the last chunk
			chunk := *f.chunks[last]
			copied := copy(chunk[len(chunk):chunkSize], b[n:])
			*f.chunks[last] = chunk[:len(chunk)+copied]
			n += copied
			f.moved = time.Now()
			f.drained = false
		case owner && len(f.chunks) < pipeChunks: // add a chunk
			f.chunks = append(f.chunks, chunks.Get(0))
		default:
			if owner { // the pipe is full, and the reader has not been woken yet
				f.changed.Broadcast()
			}
			f.changed.Wait()
		}
	}

	if owner {
		f.writing = false
		f.changed.Broadcast()
	}
	return n, p.failure("write", err)
}

// failure wraps an error as package net does.
func (p *pipe) failure(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: network, Source: p.local, Addr: p.remote, Err: err}
}

// CloseWrite makes the other end read io.EOF after what has been written.
func (p *pipe) CloseWrite() (err error) {
	p.out.update(func() {
		if p.out.writerClosed {
			err = net.ErrClosed
		}
		p.out.end = cmp.Or(p.out.end, io.EOF)
		p.out.moved = time.Now()
	})
	return p.failure("close", err)
}

// Close discards unread data. The other end can still read what has been written, but its writes fail.
func (p *pipe) Close() (err error) {
	p.out.update(func() {
		end := io.EOF
		if p.out.writerClosed {
			err = net.ErrClosed
		} else if p.abortive.Load() {
			end = syscall.ECONNRESET
		}
		p.out.end = cmp.Or(p.out.end, end)
		p.out.moved = time.Now()
		p.out.writerClosed = true
		p.out.resetDeadline(&p.out.writeBy, time.Time{})
	})
	p.closeRead()
	return p.failure("close", err)
}

// closeRead discards unread data, and makes the writes of the other end fail.
func (p *pipe) closeRead() {
	p.in.update(func() {
		p.in.readerClosed = true
		p.in.drained = true
		for len(p.in.chunks) > 0 {
			chunks.Put(p.in.pop())
		}
		p.in.resetDeadline(&p.in.readBy, time.Time{})
	})
}

// SetLinger with zero seconds makes the other end read an error after Close, instead of io.EOF.
func (p *pipe) SetLinger(seconds int) error {
	p.abortive.Store(seconds == 0)
	return nil
}

func (p *pipe) LocalAddr() net.Addr  { return p.local }
func (p *pipe) RemoteAddr() net.Addr { return p.remote }

func (p *pipe) SetDeadline(t time.Time) error {
	return cmp.Or(p.SetReadDeadline(t), p.SetWriteDeadline(t))
}

func (p *pipe) SetReadDeadline(t time.Time) error {
	return p.setDeadline(p.in, &p.in.readBy, &p.in.readerClosed, t)
}

func (p *pipe) SetWriteDeadline(t time.Time) error {
	return p.setDeadline(p.out, &p.out.writeBy, &p.out.writerClosed, t)
}

// setDeadline sets the deadline d of the flow f, unless closed shows that this end has closed that direction.
func (p *pipe) setDeadline(f *flow, d *deadline, closed *bool, t time.Time) (err error) {
	f.update(func() {
		if *closed {
			err = net.ErrClosed
		} else {
			f.resetDeadline(d, t)
		}
	})
	return p.failure("set", err)
}

// resetDeadline replaces one of f's deadlines. The caller holds the lock.
func (f *flow) resetDeadline(d *deadline, at time.Time) {
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{passed: !at.IsZero() && time.Until(at) <= 0}
	if !at.IsZero() && !d.passed {
		var timer *time.Timer
		// The timer can fire after the deadline has been replaced, so it checks that it is still current.
		timer = time.AfterFunc(time.Until(at), func() { f.update(func() { d.passed = d.passed || d.timer == timer }) })
		d.timer = timer
	}
}

// ended reports whether the other end has stopped writing while this end can still read.
func (p *pipe) ended() bool {
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
	return p.in.end != nil && !p.in.readerClosed
}

// idle returns how long no data has moved, or zero if this end has yet to pass on what it was sent.
func (p *pipe) idle() (d time.Duration) {
	p.in.mu.Lock()
	if p.in.drained {
		d = time.Since(p.in.moved)
	}
	p.in.mu.Unlock()
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	return min(d, time.Since(p.out.moved))
}
