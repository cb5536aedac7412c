package inflight

import (
	"net"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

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
