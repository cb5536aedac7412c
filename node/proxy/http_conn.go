package proxy

import (
	"bufio"
	"net"
	"net/http"
	"sync"
)

type proxyConnKey struct{}

// A proxyConn is the connection of a proxy's client, which holds a slot of the port until it is closed.
type proxyConn struct {
	net.Conn
	release func()
}

func newProxyConn(conn net.Conn, release func()) net.Conn {
	return &proxyConn{Conn: conn, release: sync.OnceFunc(release)}
}

func (c *proxyConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver a refusal before it closes a connection with unread data.
func (c *proxyConn) CloseWrite() error {
	(&socket{conn: c.Conn}).closeWrite()
	return nil
}

// hijack takes a client's connection over from net/http. The result also reads the bytes that the client has sent without
// waiting for the response.
func hijack(w http.ResponseWriter) (*proxyConn, *bufio.ReadWriter, error) {
	hijacked, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, nil, err
	}
	conn := *hijacked.(*proxyConn)
	if early, _ := buffered.Peek(buffered.Reader.Buffered()); len(early) > 0 {
		conn.Conn = &prefixedConn{Conn: conn.Conn, prefix: early}
	}
	return &conn, buffered, nil
}

// A prefixedConn is a connection of which the first bytes have been read already.
type prefixedConn struct {
	net.Conn
	prefix []byte
}

func (c *prefixedConn) Read(b []byte) (int, error) {
	if len(c.prefix) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.prefix)
	c.prefix = c.prefix[n:]
	return n, nil
}

func (c *prefixedConn) Unwrap() net.Conn { return c.Conn }
