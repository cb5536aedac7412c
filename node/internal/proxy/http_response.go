package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/http1"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// receive passes the backend's responses to the client, and returns the status of the tunnel once that has ended.
func (x *exchange) receive(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error {
	x.out = &requestSink{ClientStream: out}
	x.in.messageStream = out
	x.in.call = x.client.call
	x.opened.reach()

	responses := http1.NewReader(&x.in)
	err := x.copyResponses(ctx, responses)
	x.delivered = err == nil
	clientGone := isSocketError(err) || (err != nil && x.out.halfClosed.Load())
	x.responded.reach()

	if x.delivered && x.response.Switches() {
		defer context.AfterFunc(ctx, x.client.close)()
		early := len(responses.Buffered()) + x.in.unread.Remaining()
		_ = x.copyToClient(io.LimitReader(responses, int64(early))) // splice notices a failure
		return x.client.splice(ctx, x.out, cancel)
	}
	_ = x.in.unread.Close() // frees whatever follows the response

	// The backend still gets the rest of the request, unless the client learns of a failure from the proxy.
	if x.delivered || isSocketError(err) || x.showsTruncation(err) {
		err = x.discardRest()
	}
	if isInvalidHTTP(err) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = status.Errorf(codes.Aborted, "invalid response: %v", err)
	}
	return endStatus(err, clientGone)
}

// copyResponses copies the interim responses and the final one.
func (x *exchange) copyResponses(ctx context.Context, responses *http1.Reader) error {
	for x.response == nil {
		response, err := responses.ReadResponse(x.request, x.responseClaim, x.server.isClosing)
		if err != nil {
			return err
		}
		if !response.Interim() {
			x.response = response
			x.answered.reach()
		}
		if response.DeclinesBody { // before the client can react to the response
			x.unwanted.reach()
		}

		// The end of the call resets the client only during a response. Between two, the client can still get the reason.
		stop := context.AfterFunc(ctx, x.client.close)
		err = x.copyToClient(response)
		stop()

		if err != nil && !isSocketError(err) && !x.showsTruncation(err) {
			x.client.close()
		}
		if err != nil {
			return err
		}
	}

	if x.response.EndsWithConnection {
		x.client.closeWrite()
	}
	return nil
}

// showsTruncation reports whether err is the backend's close in the middle of a body, and the client can see from the
// framing that a part is missing. The client then gets the same close, because a reset would destroy unread data.
func (x *exchange) showsTruncation(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) && x.response != nil && !x.response.EndsWithConnection
}

// copyToClient copies until io.EOF. A client that does not read counts as stalled.
func (x *exchange) copyToClient(from io.Reader) error {
	buffer := chunks.forCall(x.client.call)
	defer chunks.Put(buffer)

	for {
		n, readErr := from.Read(*buffer)
		if n > 0 {
			x.client.call.Sending(inflight.Response, n)
			err := x.client.write(net.Buffers{(*buffer)[:n]})
			x.client.call.Sent(inflight.Response)
			if err != nil {
				return socketError{err}
			}
		}

		if errors.Is(readErr, io.EOF) {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}

// discardRest drops what the backend sends after its response, and returns the error with which the stream ends.
func (x *exchange) discardRest() error {
	// A client that is still uploading must see the backend's close, because it may be waiting for that.
	x.in.onClose = func() {
		if !x.request.Received() && !x.claimed.Swap(true) {
			x.client.closeWrite()
		}
	}
	if x.in.closed {
		x.in.onClose()
	}
	return x.client.discard(&x.in)
}

// A responseSource reads the backend's direction of a tunnel as bytes.
type responseSource struct {
	messageStream
	call    *inflight.Call
	unread  mem.Reader // of the latest message
	closed  bool       // the backend has half-closed
	onClose func()     // may be nil
	err     error      // what Read returns after the unread bytes

	waitingSince atomic.Pointer[time.Time] // nil outside RecvMsg
}

// Read returns io.EOF only after the backend's half-close.
func (s *responseSource) Read(b []byte) (int, error) {
	if s.unread.Remaining() == 0 && s.err == nil {
		s.err = s.fill()
	}
	if s.err != nil {
		return 0, s.err
	}
	return s.unread.Read(b)
}

func (s *responseSource) fill() error {
	var f frame
	defer f.free()

	err := s.RecvMsg(&f)
	switch {
	case errors.Is(err, io.EOF):
		return errTruncated
	case err != nil:
		return err
	case s.closed:
		return io.EOF
	}

	s.call.BytesReceived.Add(int64(f.data.Len()))
	s.unread.Reset(f.data)
	return nil
}

// RecvMsg receives a frame, and notes if that is the half-close.
func (s *responseSource) RecvMsg(m any) error {
	s.waitingSince.Store(new(time.Now()))
	err := s.messageStream.RecvMsg(m)
	s.waitingSince.Store(nil)

	if err == nil && m.(*frame).data.Len() == 0 {
		s.closed = true
		if s.onClose != nil {
			s.onClose()
		}
	}
	return err
}

// silence returns for how long the reader has been waiting for the backend. Any goroutine may call it.
func (s *responseSource) silence() time.Duration {
	if since := s.waitingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}
