package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/http1"
)

const (
	proxyIdleTime = 2 * time.Minute // between two requests; longer than most scrape intervals

	// After its last response, a client may go on sending for maxLinger, with pauses of up to lingerPause.
	maxLinger   = 30 * time.Second
	lingerPause = 2 * time.Second
)

// A proxyConn is the connection of a proxy's client, which holds a slot of the port until it is closed.
type proxyConn struct {
	net.Conn
	requests *http1.Reader
	release  func()
}

func newProxyConn(conn net.Conn, release func()) net.Conn {
	return &proxyConn{Conn: conn, requests: http1.NewReader(conn), release: sync.OnceFunc(release)}
}

// Read starts with the bytes that the client has sent together with its last request.
func (c *proxyConn) Read(b []byte) (int, error) { return c.requests.Read(b) }

func (c *proxyConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

func (c *proxyConn) Unwrap() net.Conn { return c.Conn }

// readUntil calls read, whose reads of the connection fail once ctx ends. Later reads work again.
func (c *proxyConn) readUntil(ctx context.Context, read func() error) error {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // like all deadlines here, it fails only if the connection is gone
		close(interrupted)
	})

	err := read()

	if !stop() {
		<-interrupted
		_ = c.SetReadDeadline(time.Time{})
	}
	return err
}

// awaitRequest reports whether a request begins within limit, and before ctx ends.
func (c *proxyConn) awaitRequest(ctx context.Context, limit time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(limit))
	return c.readUntil(ctx, c.requests.AwaitRequest) == nil
}

// awaitEnd returns io.EOF once the client has closed its direction, or why the connection has failed. It returns nil if ctx
// ends first, or if too much unread data is in the way.
func (c *proxyConn) awaitEnd(ctx context.Context) error {
	if err := c.readUntil(ctx, c.requests.AwaitEnd); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

// readRequest reads the head of a request that has begun.
func (c *proxyConn) readRequest(claim http1.Claim) (*http1.Request, error) {
	_ = c.SetReadDeadline(time.Now().Add(handshakeTime))
	defer func() { _ = c.SetReadDeadline(time.Time{}) }()
	return c.requests.ReadRequest(claim)
}

// discard drops all that the client sends.
func (c *proxyConn) discard() error {
	_, err := io.Copy(io.Discard, c.requests)
	return err
}

// refuse sends the proxy's own response, which is the last.
func (c *proxyConn) refuse(request *http1.Request, code int, reason string) {
	_ = c.SetWriteDeadline(time.Now().Add(proxyIdleTime)) // the client may not have read earlier responses
	if _, err := c.Write(request.Refusal(code, "g2g: "+reason+"\n")); err == nil {
		c.linger()
	}
}

// linger ends the responses, and drops what the client still sends. Closing the connection with unread data would reset
// it, and a client that reads only after its upload would never see the last response (RFC 9112, section 9.6).
func (c *proxyConn) linger() {
	(&socket{conn: c}).closeWrite()

	buffer := make([]byte, copyBelow)
	for began := time.Now(); time.Since(began) < maxLinger; {
		_ = c.SetReadDeadline(time.Now().Add(lingerPause))
		if _, err := c.Read(buffer); err != nil {
			return
		}
	}
}
