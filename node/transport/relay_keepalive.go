package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A receiver signals that it is alive once it has read acknowledgeBytes and written nothing for
	// acknowledgeAfter.
	acknowledgeAfter = 5 * time.Second
	acknowledgeBytes = 8 << 10

	// HTTP/2 framing (RFC 9113).
	clientPreface     = 24
	frameHeader       = 9
	headersFrame      = 1
	continuationFrame = 9
	endHeadersFlag    = 4
)

// pingAck is an HTTP/2 PING frame with the ACK flag, which a receiver does not answer.
var pingAck = []byte{0, 0, 8, 6, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}

// An acknowledging connection keeps a one-way transfer through a relay alive.
//
// When the relay's rate is used up, a sender's keepalive ping waits behind megabytes in socket
// buffers, and the receiver has nothing to say until a quarter of its large window is used. gRPC
// would close the connection as dead. Any frame from the receiver prevents that, but gRPC cannot be
// asked to send one, so this type inserts it between two of gRPC's own.
type acknowledging struct {
	net.Conn
	unanswered atomic.Int64 // bytes read since the last write
	written    atomic.Int64 // time of the last write, as a duration since opened
	opened     time.Time

	mu        sync.Mutex // serializes writes
	header    []byte     // the part of a frame header that has been written
	payload   int        // bytes of the current frame that are still to be written
	inHeaders bool       // a header block is open, which no other frame may interrupt
}

func acknowledge(conn net.Conn, client bool) *acknowledging {
	c := &acknowledging{Conn: conn, opened: time.Now()}
	if client {
		c.payload = clientPreface
	}
	return c
}

func (c *acknowledging) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.unanswered.Add(int64(n)) >= acknowledgeBytes && time.Since(c.opened)-time.Duration(c.written.Load()) >= acknowledgeAfter {
		c.wrote()
		go c.signal()
	}
	return n, err
}

func (c *acknowledging) wrote() {
	c.unanswered.Store(0)
	c.written.Store(int64(time.Since(c.opened)))
}

func (c *acknowledging) signal() {
	if !c.mu.TryLock() {
		return // another write is in progress
	}
	defer c.mu.Unlock()
	if c.payload == 0 && len(c.header) == 0 && !c.inHeaders {
		_, _ = c.Conn.Write(pingAck) // gRPC notices a failure itself
	}
}

func (c *acknowledging) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wrote()
	for rest := b; len(rest) > 0; {
		skipped := min(c.payload, len(rest))
		c.payload, rest = c.payload-skipped, rest[skipped:]
		taken := min(frameHeader-len(c.header), len(rest))
		if c.header, rest = append(c.header, rest[:taken]...), rest[taken:]; len(c.header) == frameHeader {
			h := c.header
			c.payload, c.header = int(h[0])<<16|int(h[1])<<8|int(h[2]), h[:0]
			c.inHeaders = (h[3] == headersFrame || h[3] == continuationFrame) && h[4]&endHeadersFlag == 0
		}
	}
	return c.Conn.Write(b)
}
