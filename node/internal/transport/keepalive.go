package transport

import (
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/pki"
)

// gRPC has one keepalive interval per server. A server that only gossips uses a long one, because the pings would otherwise
// be a quarter of its idle traffic. It adds pings on the connections that a NAT, a proxy or a relay might forget.

// directKeepaliveTime is below the idle timeouts of the large clouds' firewalls, which start at four minutes.
const directKeepaliveTime = 200 * time.Second

// A pingable is the server's end of an HTTP/2 connection, into which it can insert a PING frame.
type pingable struct {
	net.Conn
	// writing has an element during a write. It is no mutex, because waiting for one stops the clock of testing/synctest.
	writing chan struct{}
	out     grpcx.FrameScanner
	due     bool // a ping waits for the end of a frame

	pinged time.Time // guarded by Registry.mu
}

func newPingable(conn net.Conn) *pingable {
	return &pingable{Conn: conn, writing: make(chan struct{}, 1)}
}

func (c *pingable) Write(b []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.out.Scan(b, nil)
	n, err := c.Conn.Write(b)
	c.pingIfDue()
	return n, err
}

// ping sends a PING frame now, or after the frame that gRPC has begun. It blocks while gRPC writes.
func (c *pingable) ping() {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.due = true
	c.pingIfDue()
}

// pingIfDue sends the PING frame if one is due and may be inserted. The caller must hold c.writing.
func (c *pingable) pingIfDue() {
	if c.due && c.out.AtGap() {
		c.due = false
		_ = http2.NewFramer(c.Conn, nil).WritePing(false, [8]byte{}) // gRPC notices a failure itself
	}
}

// KeepAlive pings the inbound gossip connections that will have been silent for keepaliveTime by its next call, and closes
// those that have not answered. It spares a connection for which untranslated returns true.
func (r *Registry) KeepAlive(now, next time.Time, untranslated func(id pki.ID, local, remote netip.Addr) bool) {
	r.end(func(c *connection) bool {
		conn := c.pingable.Load()
		if conn == nil {
			return false
		}
		heard := time.Unix(0, c.lastRead.Load())
		if conn.pinged.After(heard) {
			return now.Sub(conn.pinged) >= keepaliveTimeout
		}
		if next.Sub(heard) < keepaliveTime {
			return false
		}
		if c.via != "" || !untranslated(c.claims.ID, hostOf(c.raw.LocalAddr()), hostOf(c.raw.RemoteAddr())) {
			conn.pinged = now
			go conn.ping()
		}
		return false
	})
}
