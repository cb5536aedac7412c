package inflight

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// An Announcer sends a provider's notices. It is safe for concurrent use, and the zero value has no draining route.
type Announcer struct {
	draining atomic.Pointer[[]string] // replaced, never changed
	conns    sync.Map                 // a set of *announcing

	restarting atomic.Bool
}

// Set replaces the services that refuse new calls, and notifies all callers of the difference. It does not block.
func (a *Announcer) Set(services []string) {
	if slices.Equal(services, a.Draining()) {
		return
	}

	a.draining.Store(&services)
	a.flushAll()
}

func (a *Announcer) flushAll() {
	for c := range a.conns.Range {
		c.(*announcing).flushSoon()
	}
}

// Draining returns the services of the latest Set. The caller must not change the result.
func (a *Announcer) Draining() []string { return valueOf(a.draining.Load()) }

func valueOf(list *[]string) []string {
	if list == nil {
		return nil
	}
	return *list
}

// Wrap inserts the notices into the server's end of an HTTP/2 connection, until that is closed.
func (a *Announcer) Wrap(conn net.Conn) net.Conn { return a.wrap(conn, grpcx.NewFrameScanner(false)) }

func (a *Announcer) wrap(conn net.Conn, out grpcx.FrameScanner) net.Conn {
	c := &announcing{Conn: conn, announcer: a, writing: make(chan struct{}, 1), out: out}
	a.conns.Store(c, nil)
	return c
}

// An announcing connection keeps its caller up to date with an Announcer.
type announcing struct {
	net.Conn
	announcer *Announcer
	flushDue  atomic.Bool // limits a stalled connection to one waiting goroutine

	// writing has an element during a write. It is no mutex, because waiting for one stops the clock of testing/synctest.
	writing chan struct{}
	out     grpcx.FrameScanner
	sent    *[]string // what the caller knows

	sentRestart bool
}

func (c *announcing) Write(b []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()

	if _, err := c.Conn.Write(c.withNotices(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// flushSoon sends the pending notices of an idle connection. If gRPC is in the middle of a frame, its next write sends them.
func (c *announcing) flushSoon() {
	if c.flushDue.Swap(true) {
		return
	}
	go func() {
		c.writing <- struct{}{}
		defer func() { <-c.writing }()

		c.flushDue.Store(false)
		if notices := c.withNotices(nil); len(notices) > 0 {
			_, _ = c.Conn.Write(notices) // gRPC notices a failure itself
		}
	}()
}

// withNotices returns b with the pending notices at its first gap, if it has one. On a new connection, they thus share a
// write with the first SETTINGS frame, and the caller has them before it considers the connection ready.
func (c *announcing) withNotices(b []byte) []byte {
	head := c.out.ScanToGap(b)
	hasGap := c.out.AtGap()
	c.out.Scan(b[head:], nil)

	current := c.announcer.draining.Load()
	restarts := c.announcer.restarting.Load() && !c.sentRestart
	if (current == c.sent && !restarts) || !hasGap {
		return b
	}
	notices := noticesFor(valueOf(c.sent), valueOf(current))
	c.sent = current
	if restarts {
		notices = appendNotice(notices, "", restartFlag)
		c.sentRestart = true
	}
	return slices.Concat(b[:head], notices, b[head:])
}

// noticesFor returns the frames for a change of the draining services.
func noticesFor(before, after []string) (notices []byte) {
	for _, service := range before {
		if !slices.Contains(after, service) {
			notices = appendNotice(notices, service, 0)
		}
	}
	for _, service := range after {
		if !slices.Contains(before, service) {
			notices = appendNotice(notices, service, drainingFlag)
		}
	}
	return notices
}

func (c *announcing) Close() error {
	c.announcer.conns.Delete(c)
	return c.Conn.Close()
}
