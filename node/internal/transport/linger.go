package transport

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// maxLinger limits how long a closed connection waits for the member to close it too.
const maxLinger = 2 * time.Minute

// A lingering connection is the layer below TLS on a server of programs. gRPC closes a connection a
// second after its last write, which on a slow path would discard data that is still in transit.
type lingering struct {
	net.Conn
	open   *connection
	closed atomic.Bool

	// reading has an element during a read. It is no mutex, because waiting for one stops the clock of testing/synctest.
	reading chan struct{}
}

func (c *lingering) Read(b []byte) (int, error) {
	c.reading <- struct{}{}
	defer func() { <-c.reading }()
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}

// Close interrupts reads and writes. If the connection is unconfirmed, it stays open in the background
// until the member has read the end of TLS and closed it. [connection.end] closes it at once.
func (c *lingering) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	// A deadline in the past interrupts pending reads and writes.
	if !c.open.load.Unconfirmed() || c.SetDeadline(time.Unix(1, 0)) != nil {
		return c.Conn.Close()
	}
	go func() {
		// A timer also limits the wait for a read that the deadline has failed to interrupt.
		defer time.AfterFunc(maxLinger, c.open.end).Stop()
		// Wait for the interrupted read to return before clearing the deadline, and then drain the connection.
		c.reading <- struct{}{}
		_ = c.SetReadDeadline(time.Time{}) // fails only if the read does too
		<-c.reading
		_, _ = io.Copy(io.Discard, c.Conn)
		c.open.end()
	}()
	return nil
}
