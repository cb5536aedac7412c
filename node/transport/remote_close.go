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

// Read tells of the end of the connection, once.
func (w *watched) Read(b []byte) (int, error) {
	n, err := w.raw.Read(b)
	if errors.Is(err, io.EOF) && w.end() {
		w.broken()
	}
	return n, err
}

// Close ends the connection from this side.
func (w *watched) Close() error {
	w.end()
	return w.raw.Close()
}

// end tells whether the connection was open until now.
func (w *watched) end() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := !w.closed
	w.closed = true
	return open
}

// refusedOnWindows is what Windows says where nobody listens (WSAECONNREFUSED); package syscall has no name for it elsewhere.
const refusedOnWindows = syscall.Errno(10061)

// isRefused tells whether a host answered that nobody listens at the port.
func isRefused(err error) bool {
	if all, ok := errors.AsType[failures](err); ok {
		return !slices.ContainsFunc(all, func(err error) bool { return !isRefused(err) })
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, refusedOnWindows)
}
