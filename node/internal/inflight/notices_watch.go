package inflight

import (
	"bytes"
	"net"
	"sync"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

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
