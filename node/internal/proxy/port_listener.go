package proxy

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// A limitedListener accepts the connections that a gate admits. It closes those beyond its slots, so that no client waits
// in a queue that it cannot see.
type limitedListener struct {
	net.Listener
	gate  *gate
	slots chan struct{}

	// wrap returns a connection that calls release once, when it is closed.
	wrap func(conn net.Conn, release func()) net.Conn
}

// Accept returns the next connection that the gate admits and for which a slot is free. Closing it frees the slot.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		leave := l.gate.admit(conn)
		if leave == nil { // the gate has reset the connection
			continue
		}
		if !base.TrySend(l.slots, struct{}{}) {
			leave()
			_ = conn.Close()
			continue
		}
		return l.wrap(conn, func() {
			leave()
			<-l.slots
		}), nil
	}
}

// A clientConn is the connection of a local gRPC client. It reports its open streams and the bytes that it writes to
// the tracker.
type clientConn struct {
	net.Conn
	load    *inflight.Conn
	streams *grpcx.OpenStreams
	blocks  blockMeter
	release func()
}

// newClientConn registers a connection with the tracker until it is closed, and calls release then.
func newClientConn(conn net.Conn, calls *inflight.Tracker, kind inflight.Kind, release func()) *clientConn {
	c := &clientConn{Conn: conn, load: calls.Open(kind, func() { _ = conn.Close() })}
	c.streams = grpcx.NewOpenStreams(maxStreams, c.load.SetStreams)
	c.blocks = blockMeter{claim: calls.NewHeaderClaim(), scanner: grpcx.NewFrameScanner(true)}
	c.release = sync.OnceFunc(func() {
		c.blocks.claim.Release()
		c.load.Closed()
		release()
	})
	return c
}

// A clientAddr lets a handler find its connection.
type clientAddr struct {
	net.Addr
	conn *clientConn
}

// clientOf returns the connection on which the call of ctx has arrived.
func clientOf(ctx context.Context) *clientConn {
	p, _ := peer.FromContext(ctx)
	return p.LocalAddr.(clientAddr).conn
}

func (c *clientConn) LocalAddr() net.Addr { return clientAddr{c.Conn.LocalAddr(), c} }

func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err := c.blocks.received(b[:n]); err != nil {
		return 0, err
	}
	c.streams.Received(b[:n])
	return n, err
}

func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.load.Written(n)
	c.streams.Sent(b[:n])
	return n, err
}

func (c *clientConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
