package transport

import (
	"net"
	"sync"
)

// hooked is a raw connection with a close callback. If a connection breaks between the TLS
// handshake and the first HTTP/2 frames, gRPC closes the raw connection and not the TLS one.
type hooked struct {
	net.Conn

	mu     sync.Mutex
	closed bool
	then   func()
}

// raw is a hooked connection, or one that embeds it.
type raw interface {
	net.Conn
	whenClosed(then func())
}

// hook wraps c so that it supports a close callback, unless it already does.
func hook(c net.Conn) raw {
	if r, ok := c.(raw); ok {
		return r
	}
	return &hooked{Conn: c}
}

// whenClosed sets a callback that Close calls once. If h is already closed, whenClosed calls it immediately.
func (h *hooked) whenClosed(callback func()) {
	h.mu.Lock()
	closed := h.closed
	h.then = callback
	h.mu.Unlock()
	if closed {
		callback()
	}
}

func (h *hooked) Close() error {
	h.mu.Lock()
	then := h.then
	first := !h.closed
	h.closed = true
	h.mu.Unlock()
	if first && then != nil {
		then()
	}
	return h.Conn.Close()
}
