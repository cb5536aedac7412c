package drain

import (
	"bytes"
	"net"
	"sync"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/conn/frames"
)

// A Watcher is the caller of one service at one provider.
type Watcher interface {
	Service() string // without tags

	// CountDrains adds delta to the number of open connections on which the provider has announced a drain. With a count,
	// a notice cannot outlive its connection, and the notices on two connections need no order. It must not block.
	CountDrains(delta int)
}

// Watch reports the notices that arrive at the client's end of an HTTP/2 connection, before gRPC gets the data around them.
func Watch(conn net.Conn, w Watcher) net.Conn {
	return &watching{Conn: conn, watcher: w, service: digestOf(w.Service())}
}

type watching struct {
	net.Conn
	watcher Watcher
	service digest
	in      frames.Scanner

	mu       sync.Mutex
	draining bool
	closed   bool
}

func (c *watching) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.Scan(b[:n], func(h http2.FrameHeader) {
		if h.Type == noticeFrame && bytes.Equal(c.in.Start()[frames.HeaderSize:], c.service[:]) {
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
