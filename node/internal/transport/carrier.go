package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/patience"
)

const (
	// resumeProtocol is the ALPN name of HTTP/2 on a resumable connection.
	resumeProtocol = "g2g-resume1"

	// attachMarker is offered beside it, and never selected. It says that a hello follows the handshake.
	attachMarker = "g2g-attach1"
)

var (
	errNoGoodbye = errors.New("the socket was closed before TLS ended")
	errStale     = errors.New("the socket has been silent for too long")
)

// offerResume prefers the resumable form of each protocol in config.
func offerResume(config *tls.Config) {
	names := []string{resumeProtocol}
	if config.NextProtos[0] == direct.Protocol {
		names = []string{direct.ResumeProtocol, resumeProtocol}
	}
	config.NextProtos = append(names, config.NextProtos...)
}

// resumes reports whether a handshake has negotiated a carrier.
func resumes(s tls.ConnectionState) bool {
	return s.NegotiatedProtocol == resumeProtocol || s.NegotiatedProtocol == direct.ResumeProtocol
}

// A carrier is an ordinary mutual TLS connection, by any path, on which a [resumable] runs. It implements resume.Carrier.
type carrier struct {
	*tls.Conn
	entry   *connection
	of      *resumable
	path    string // one of view.Paths on the caller; empty on the provider
	proxied bool

	began time.Time                 // set by Attached
	broke atomic.Pointer[time.Time] // when a read failed
}

// Read returns io.EOF only for TLS's close_notify. Package tls returns it for a bare FIN too.
func (c *carrier) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	c.broke.CompareAndSwap(nil, new(time.Now()))
	if errors.Is(err, io.EOF) && c.entry.readError.Load() != nil {
		err = errNoGoodbye
	}
	return n, err
}

// Attached makes c the current carrier of its connection.
func (c *carrier) Attached() {
	c.began = time.Now()
	c.entry.lastRead.Store(c.began.UnixNano()) // the attach may have waited since the last byte
	c.entry.carries.Store(c.of)
	c.of.carrier.Store(c)
}

// Close closes the socket, and sends no alert.
func (c *carrier) Close() error {
	c.entry.end()
	return nil
}

// Discard is like Close, but drops the data that the socket has not sent.
func (c *carrier) Discard() {
	c.entry.dropUnsent()
	c.entry.end()
}

// facts describes c for package patience, apart from what only its connection knows.
func (c *carrier) facts(now time.Time) patience.Carrier {
	f := patience.Carrier{Began: c.began, Handshake: c.entry.handshake, LastRead: time.Unix(0, c.entry.lastRead.Load()), Relayed: c.entry.relayed()}
	if !c.entry.inbound { // a probe can wait behind an upload
		f.LastRead = c.entry.lastProgress(now)
	}
	if broke := c.broke.Load(); broke != nil {
		f.Break = c.entry.kindOfBreak()
		f.BrokeAt = *broke
	}
	return f
}

// stale reports whether c is a carrier that must not be used again. After a sleep, a read or a write can come before the
// review that would discard it.
func (c *connection) stale(now int64) bool {
	return c.carries.Load() != nil && time.Duration(now-c.lastRead.Load()) > patience.Stale
}

// connectedSince reports whether a connection to the node at an address has been open since the given time.
func (r *Registry) connectedSince(address net.Addr, since time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := address.String()
	for _, c := range r.calls {
		dialedDirectly := !c.inbound && c.via == "" && c.resumable == nil
		if dialedDirectly && c.opened.Before(since) && c.raw.RemoteAddr().String() == wanted {
			return true
		}
	}
	return false
}
