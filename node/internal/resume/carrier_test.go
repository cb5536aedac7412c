package resume

import (
	"errors"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"time"
)

var errCut = errors.New("the path was cut")

const uncut = math.MaxInt

// A flow is one direction of a path. Its lock is the path's.
type flow struct {
	data     []byte
	budget   int  // bytes until the path is cut; the end of the data counts as one
	finished bool // by CloseWrite
}

// A path connects two fake carriers. When either direction has used up its budget, both lose what follows.
type path struct {
	mu      sync.Mutex
	changed sync.Cond
	cut     bool
}

// A fakeCarrier is one end of a path.
type fakeCarrier struct {
	*path
	in, out *flow
	notices bool // it gets an error once the path is cut; otherwise, it only falls silent
	closed  bool
	expired bool
	timer   *time.Timer
}

// newPath returns the ends of a path that carries the given numbers of bytes from each.
func newPath(fromCaller, fromProvider int) (caller, provider *fakeCarrier) {
	p := new(path)
	p.changed.L = &p.mu
	there, back := &flow{budget: fromCaller}, &flow{budget: fromProvider}
	return &fakeCarrier{path: p, in: back, out: there, notices: true}, &fakeCarrier{path: p, in: there, out: back, notices: true}
}

func (c *fakeCarrier) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Broadcast()
}

func (c *fakeCarrier) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; ; c.changed.Wait() {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.expired:
			return 0, os.ErrDeadlineExceeded
		case len(c.in.data) > 0:
			n := copy(b, c.in.data)
			c.in.data = c.in.data[n:]
			c.changed.Broadcast()
			return n, nil
		case c.in.finished:
			return 0, io.EOF
		case c.cut && c.notices:
			return 0, errCut
		}
	}
}

func (c *fakeCarrier) Write(b []byte) (int, error) {
	const socketBuffer = 32 << 10
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(b) > 0 {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.cut && c.notices:
			return 0, errCut
		case c.cut || len(c.out.data) >= socketBuffer:
			c.changed.Wait()
			continue
		}
		n := min(len(b), c.out.budget, socketBuffer)
		c.out.data = append(c.out.data, b[:n]...)
		c.out.budget -= n
		c.cut = c.out.budget == 0
		b = b[n:]
		c.changed.Broadcast()
	}
	return len(b), nil
}

func (c *fakeCarrier) CloseWrite() error {
	c.update(func() { c.out.finished = !c.cut && !c.closed })
	return nil
}

func (c *fakeCarrier) SetReadDeadline(t time.Time) error {
	c.update(func() {
		if c.timer != nil {
			c.timer.Stop()
		}
		c.expired = !t.IsZero() && time.Until(t) <= 0
		if time.Until(t) > 0 {
			c.timer = time.AfterFunc(time.Until(t), func() { c.update(func() { c.expired = true }) })
		}
	})
	return nil
}

func (c *fakeCarrier) Attached() {}

func (c *fakeCarrier) Close() error {
	c.update(func() { c.closed, c.cut = true, true })
	return nil
}

func (c *fakeCarrier) Discard() {
	c.update(func() { c.closed, c.cut, c.out.data, c.out.finished = true, true, nil, false })
}
