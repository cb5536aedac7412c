package transport

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/g2g-net/g2g/node/internal/base"
)

// watched is a raw connection that reports when the remote host closes it. A running peer ends TLS
// first, so that the raw stream is not read to its end. A reset is not reported, because firewalls
// send resets too.
//
// Nor is a close before the peer has accepted the connection. A running peer drops handshakes when it has too
// many, and has no TLS session to end then. Reporting that as an exit would make every member probe it at once.
type watched struct {
	raw
	broken func()
	closed atomic.Bool

	// Only the connection's reader uses these.
	secured  bool // this end has finished the TLS handshake, which it does before the peer
	accepted bool // the peer has sent data since
}

// endHandshake records that this end has finished the TLS handshake. w may be nil.
func (w *watched) endHandshake() {
	if w != nil {
		w.secured = true
	}
}

// Read calls w.broken once when an accepted connection reaches EOF.
func (w *watched) Read(b []byte) (int, error) {
	n, err := w.raw.Read(b)
	if n > 0 && w.secured {
		w.accepted = true
	}
	if w.accepted && errors.Is(err, io.EOF) && !w.closed.Swap(true) {
		w.broken()
	}
	return n, err
}

// Close closes the connection without calling w.broken.
func (w *watched) Close() error {
	w.closed.Store(true)
	return w.raw.Close()
}

// isRefused reports whether err is a refused connection. For parallel dials, all must have been
// refused.
func isRefused(err error) bool {
	if all, ok := errors.AsType[failures](err); ok {
		return !slices.ContainsFunc(all, func(err error) bool { return !isRefused(err) })
	}
	return base.IsErrno(err, syscall.ECONNREFUSED)
}
