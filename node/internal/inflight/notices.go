package inflight

import (
	"bytes"
	"crypto/sha256"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// A node notifies the callers of a draining route on their own connections, and all of its peers when it restarts.
//
// A caller has to know before it starts an upload, because it cannot repeat one that is refused. The member record comes
// too late for a caller that gossips rarely. A GOAWAY, as in a stop, would only make the caller reconnect, and a response
// header would miss one that is idle. A notice is therefore an HTTP/2 extension frame, which other clients must ignore.

// The frame of a notice. Its payload is a digest.
const (
	noticeFrame  http2.FrameType = 0xF2
	drainingFlag http2.Flags     = 0x1
)

// A digest stands for the name of a service. Its fixed size spares a caller from buffering what a provider sends.
type digest [8]byte

func digestOf(service string) digest {
	sum := sha256.Sum256([]byte(service))
	return digest(sum[:])
}

func appendNotice(b []byte, service string, flags http2.Flags) []byte {
	d := digestOf(service)
	b = append(b, 0, 0, byte(len(d)), byte(noticeFrame), byte(flags), 0, 0, 0, 0)
	return append(b, d[:]...)
}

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

// A DrainWatcher is the caller of one service at one provider.
type DrainWatcher interface {
	Service() string // without tags

	// CountDrains adds delta to the number of open connections on which the provider has announced a drain. With a count,
	// a notice cannot outlive its connection, and the notices on two connections need no order. It must not block.
	CountDrains(delta int)
}

// WatchDrains reports the notices that arrive at the client's end of an HTTP/2 connection, before gRPC gets the data around them.
func WatchDrains(conn net.Conn, w DrainWatcher) net.Conn {
	return &watching{Conn: conn, watcher: w, service: digestOf(w.Service())}
}

type watching struct {
	net.Conn
	watcher DrainWatcher
	service digest
	in      grpcx.FrameScanner

	mu       sync.Mutex
	draining bool
	closed   bool
}

func (c *watching) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.Scan(b[:n], func(h http2.FrameHeader) {
		if h.Type == noticeFrame && bytes.Equal(c.in.Start()[grpcx.FrameHeaderSize:], c.service[:]) {
			c.set(h.Flags.Has(drainingFlag))
		}
	})
	return n, err
}

func (c *watching) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()

	c.set(false)
	return c.Conn.Close()
}

func (c *watching) set(draining bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	draining = draining && !c.closed
	switch {
	case draining && !c.draining:
		c.watcher.CountDrains(1)
	case !draining && c.draining:
		c.watcher.CountDrains(-1)
	}
	c.draining = draining
}

// restartFlag marks the notice that its sender is about to restart, so that the tunnels on the connection must pause. Either
// end can send it. A message within a tunnel would wait behind the data that a slow reader has not taken.
const restartFlag http2.Flags = 0x2

// AnnounceRestart sends the notice of a restart on all connections, including later ones. It does not block.
func (a *Announcer) AnnounceRestart() {
	a.restarting.Store(true)
	a.flushAll()
}

// WrapClient is like [Announcer.Wrap] for the client's end.
func (a *Announcer) WrapClient(conn net.Conn) net.Conn {
	return a.wrap(conn, grpcx.NewFrameScanner(true))
}

// WatchRestart calls restarts, which must not block, for each notice of a restart that arrives on an HTTP/2 connection.
// fromClient says that conn is the server's end.
func WatchRestart(conn net.Conn, fromClient bool, restarts func()) net.Conn {
	return &restartWatching{Conn: conn, in: grpcx.NewFrameScanner(fromClient), restarts: restarts}
}

type restartWatching struct {
	net.Conn
	in       grpcx.FrameScanner
	restarts func()
}

func (c *restartWatching) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.Scan(b[:n], func(h http2.FrameHeader) {
		if h.Type == noticeFrame && h.Flags.Has(restartFlag) {
			c.restarts()
		}
	})
	return n, err
}
