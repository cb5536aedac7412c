package transport

import (
	"sync/atomic"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

// handshakeResult holds the error of the latest connection attempt, if it failed in the handshake.
// gRPC passes only the text of that error on to callers.
type handshakeResult struct{ err atomic.Pointer[error] }

func (r *handshakeResult) set(err error) { r.err.Store(&err) }

func (r *handshakeResult) get() error {
	if err := r.err.Load(); err != nil {
		return *err
	}
	return nil
}

// WithHandshakeError takes the error of a gossip call to a peer. If the handshake with that peer
// failed, the result also wraps the handshake's error. Its text and status stay the same.
func (p *Pool) WithHandshakeError(id pki.ID, err error) error {
	if err == nil || Refused(err) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil {
		if cause := peer.lines[forGossip].handshake.get(); cause != nil {
			return &handshakeError{call: err, cause: cause}
		}
	}
	return err
}

type handshakeError struct{ call, cause error }

func (e *handshakeError) Error() string              { return e.call.Error() }
func (e *handshakeError) Unwrap() []error            { return []error{e.call, e.cause} }
func (e *handshakeError) GRPCStatus() *status.Status { return status.Convert(e.call) }
