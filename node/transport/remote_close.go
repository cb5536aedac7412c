package transport

import (
	"errors"
	"io"
	"slices"
	"sync"
	"syscall"
)

// watched is a raw connection that reports when the remote host closes it. A running peer ends TLS
// first, so that the raw stream is not read to its end. A reset is not reported, because firewalls
// send resets too.
type watched struct {
	raw
	broken func()

	mu     sync.Mutex
	closed bool
}

// Read calls w.broken once when it reaches EOF.
func (w *watched) Read(b []byte) (int, error) {
	n, err := w.raw.Read(b)
	if errors.Is(err, io.EOF) && w.end() {
		w.broken()
	}
	return n, err
}

// Close closes the connection without calling w.broken.
func (w *watched) Close() error {
	w.end()
	return w.raw.Close()
}

// end marks the connection closed and reports whether it was open.
func (w *watched) end() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := !w.closed
	w.closed = true
	return open
}

// refusedOnWindows is WSAECONNREFUSED, for which package syscall has no portable name.
const refusedOnWindows = syscall.Errno(10061)

// isRefused reports whether err is a refused connection. For parallel dials, all must have been
// refused.
func isRefused(err error) bool {
	if all, ok := errors.AsType[failures](err); ok {
		return !slices.ContainsFunc(all, func(err error) bool { return !isRefused(err) })
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, refusedOnWindows)
}
