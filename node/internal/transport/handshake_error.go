package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// ErrHandshakeTimeout means that the remote host accepted a TCP connection, but the TLS handshake
// did not finish. The handshake has the first large packets of a connection, so this is how an MTU
// black hole appears. From this end, a suspended process looks the same.
var ErrHandshakeTimeout = errors.New("TCP connected, but the TLS handshake timed out, " +
	"likely because the network drops large packets (MTU) or the remote process is suspended or is not g2g")

// minHandshakeWait is the shortest wait that says more about the peer than about the deadline.
const minHandshakeWait = time.Second

// handshake runs a client's TLS handshake. It returns ErrHandshakeTimeout if ctx expires after the handshake has waited
// for at least minHandshakeWait.
func handshake(ctx context.Context, conn *tls.Conn) error {
	began := time.Now()
	err := conn.HandshakeContext(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && time.Since(began) >= minHandshakeWait {
		return ErrHandshakeTimeout
	}
	return err
}

// handshakeResult holds the error of the latest connection attempt, if it failed in the handshake.
// gRPC passes only the text of that error on to callers.
type handshakeResult struct {
	err        atomic.Pointer[error]
	dialReason atomic.Pointer[reason.Code] // of an attempt that failed before its handshake; nil if it has none
}

func (r *handshakeResult) set(err error) {
	r.err.Store(&err)
	r.dialReason.Store(nil)
}

// dialFailed records an attempt that failed before its handshake, so that an earlier error no longer applies. It keeps
// only the reason, because a dial that was reset must not look like a handshake that was cut off.
func (r *handshakeResult) dialFailed(err error) {
	r.set(nil)
	if code := reason.Of(err); code != "" {
		r.dialReason.Store(&code)
	}
}

func (r *handshakeResult) get() error {
	if err := r.err.Load(); err != nil {
		return *err
	}
	return nil
}

// WithHandshakeError takes the error of a gossip call to a peer. If the handshake with that peer
// failed, the result also wraps the handshake's error. Its status code stays the same, and so does
// its text, unless the handshake timed out: a call's own timeout would not say why. If the dial
// failed, the result wraps its [reason.Code].
func (p *Pool) WithHandshakeError(id pki.ID, err error) error {
	if err == nil || Refused(err) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil {
		if cause := peer.conns[forGossip].handshake.get(); cause != nil {
			if errors.Is(cause, ErrHandshakeTimeout) {
				err = status.Error(status.Code(err), cause.Error())
			}
			return &handshakeError{call: err, cause: cause}
		}
		if code := peer.conns[forGossip].handshake.dialReason.Load(); code != nil {
			return &handshakeError{call: err, cause: *code}
		}
	}
	return err
}

type handshakeError struct{ call, cause error }

func (e *handshakeError) Error() string              { return e.call.Error() }
func (e *handshakeError) Unwrap() []error            { return []error{e.call, e.cause} }
func (e *handshakeError) GRPCStatus() *status.Status { return status.Convert(e.call) }

// HandshakeUnfinished reports whether an error from [Pool.WithHandshakeError] says that the peer's host accepted a
// connection, but that the handshake then timed out or was cut off, as a full gate does.
func HandshakeUnfinished(err error) bool {
	failed, ok := errors.AsType[*handshakeError](err)
	return ok && unfinished(failed.cause)
}

// unfinished reports whether a handshake has failed because it timed out or was cut off.
func unfinished(err error) bool { return errors.Is(err, ErrHandshakeTimeout) || cutOff(err) }

// cutOff reports whether an error means that the remote host closed the connection.
func cutOff(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) ||
		base.IsErrno(err, syscall.ECONNRESET) || base.IsErrno(err, syscall.EPIPE)
}
