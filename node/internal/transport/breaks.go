package transport

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/patience"
)

// This file records how sockets fail, and tells the other connections what that suggests.

// noteFailure records an error of the socket. A reset is reported only once, to a read or to a write.
func (c *connection) noteFailure(err error, reading bool) {
	registry := c.registry.Load()
	if base.IsErrno(err, syscall.ECONNRESET) {
		c.wasReset.Store(true)
		if registry != nil {
			registry.noteReset()
		}
	}
	if !reading || errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}

	first := c.readError.CompareAndSwap(nil, &err)
	if first && registry != nil && c.kindOfBreak() == patience.FIN {
		registry.noteFIN(c)
	}
}

// kindOfBreak says how the socket has failed, once a read of its TLS connection has.
func (c *connection) kindOfBreak() patience.Break {
	err := c.readError.Load()
	switch {
	case err == nil: // the socket works, so TLS has found the data damaged
		return patience.Reset
	case c.wasReset.Load():
		return patience.Reset
	case errors.Is(*err, io.EOF), errors.Is(*err, io.ErrUnexpectedEOF):
		return patience.FIN
	}
	return patience.Lost
}

// noteFIN tells the resumable connections with the peer of c that its socket was closed, as in an exit.
func (r *Registry) noteFIN(c *connection) {
	isRegistration := c.claims.ID.IsZero()
	neverAttached := c.attaches && c.carries.Load() == nil // a running caller closes the dials that it does not need
	if isRegistration || neverAttached {
		return
	}
	for _, s := range r.resumables(c.claims.ID) {
		// A relay can also close a leg after a reset, which must not shorten the wait of a direct carrier.
		if !c.relayed() || s.entry.onPath().relayed() {
			s.lastFIN.Store(time.Now().UnixNano())
		}
	}
}

// noteReset wakes those that wait for [Registry.nextReset].
func (r *Registry) noteReset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.reset)
	r.reset = make(chan struct{})
}

// nextReset returns a channel that is closed when any connection is reset.
func (r *Registry) nextReset() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reset
}
