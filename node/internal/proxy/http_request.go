package proxy

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base"
)

// A client that has closed its connection looks like one that has half-closed it, and that still awaits its response. The
// proxy therefore gives up on such a client only after some time.
const (
	// maxOpening is for a request whose tunnel has not opened. The request would otherwise take effect long after its
	// client has timed out.
	maxOpening = 2 * time.Second

	// maxSilence is for a backend that sends nothing. The requests to one hung backend would otherwise use up a rule that
	// all services share.
	maxSilence = 15 * time.Second
)

var errUnwanted = errors.New("the backend takes no more of the request")

// awaitTunnel returns once the tunnel has opened or failed. It cancels a request without a body if its client leaves
// before that. A body is always delivered, because its sender need not wait for a response.
func (x *exchange) awaitTunnel() {
	if x.request.Received() && base.Sleep(x.opened, maxOpening) && x.conn.awaitEnd(x.opened) != nil {
		x.cancel()
	}
	<-x.opened.Done()
}

// send passes the request to the backend, and deals with the client until the response has ended, as far as that is
// necessary. It returns nil if the client has sent the whole request.
func (x *exchange) send() error {
	err := x.conn.readUntil(x.unwanted, x.copyRequest)
	switch {
	case err == nil:
		x.watchClient()
	case errors.Is(err, io.ErrUnexpectedEOF): // the backend sees the same early end, and can respond to it
		x.halfClose()
		x.limitSilence()
	case errors.Is(err, errUnwanted) || errors.Is(err, os.ErrDeadlineExceeded):
		x.abandonUpload()
	default: // the body is invalid, or the client has reset the connection
		x.cancel()
		x.abandonUpload()
	}
	return err
}

// copyRequest copies the request from the client to the stream.
func (x *exchange) copyRequest() error {
	for isHead := true; ; isHead = false {
		buffer := chunks.forCall(x.client.call)
		n, readErr := x.request.Read(*buffer)
		*buffer = (*buffer)[:n]
		if !isHead && x.unwanted.Err() != nil {
			chunks.Put(buffer)
			return errUnwanted
		}

		sendErr := x.client.sendChunk(x.out, buffer)
		switch {
		case errors.Is(readErr, io.EOF): // as with TCP, the fate of the last write shows only in the response
			return nil
		case sendErr != nil:
			return errUnwanted
		case readErr != nil:
			return readErr
		}
	}
}

// watchClient lets the backend know if the client leaves between its request and the end of the response. It leaves any
// further bytes unread, because they belong to the next request.
func (x *exchange) watchClient() {
	err := x.conn.awaitEnd(x.responded)
	if err == nil {
		return
	}
	if !errors.Is(err, io.EOF) {
		x.client.close()
		x.leave()
		return
	}

	// A half-close must not overtake the next request, or the first bytes of another protocol.
	following := x.conn.requests.Buffered()
	if !x.request.Upgrade {
		following = bytes.TrimLeft(following, "\r\n")
	}
	if len(following) == 0 {
		x.halfClose()
	}
	x.limitSilence()
}

// abandonUpload deals with a client whose remaining body cannot reach the backend.
func (x *exchange) abandonUpload() {
	<-x.answered.Done()

	// Many clients read only after they have sent everything. They may do so if the response will show the failure.
	if x.response == nil || x.response.Refuses() {
		_ = x.conn.readUntil(x.responded, x.conn.discard)
		return
	}

	// The response shows a success, so only a failed write can show the loss. A client that is blocked in a write may
	// never read the rest of the response.
	base.Sleep(x.responded, lastRead)
	x.client.close()
}

// limitSilence waits for the end of the response, and leaves the tunnel if the backend sends nothing for maxSilence.
func (x *exchange) limitSilence() {
	for wait := maxSilence; wait > 0; wait = maxSilence - x.in.silence() {
		if !base.Sleep(x.responded, wait) {
			return
		}
	}
	x.leave()
}

// closeTunnel ends the tunnel after the last message.
func (x *exchange) closeTunnel() {
	x.halfClose()

	// A backend can take any time to read a body that it has accepted. Closing its connection can destroy the part that
	// does not fit into its socket.
	accepted := x.delivered && !x.response.Refuses()
	if accepted && x.client.call.BytesSent.Load() > chunkSize {
		return
	}

	// A backend that closes its end in time counts as no error.
	if !x.delivered || base.Sleep(x.ended, lastRead) {
		x.leave()
	}
}

// halfClose shows the backend that nothing follows.
func (x *exchange) halfClose() {
	_ = x.out.SendMsg(new(frame)) // the other direction reports a failure
}

// leave makes the provider close the backend's connection. Unlike cancel, it delivers all that has been sent first.
func (x *exchange) leave() {
	x.halfClose()
	_ = x.out.CloseSend() // never fails
}

// A requestSink is the client's direction of a tunnel. It sends only one half-close, because a second would end the tunnel.
type requestSink struct {
	grpc.ClientStream
	halfClosed atomic.Bool // before the end of the response, only the client causes that
}

func (s *requestSink) SendMsg(m any) error {
	isHalfClose := m.(*frame).data.Len() == 0
	if isHalfClose && s.halfClosed.Swap(true) {
		return nil
	}
	return s.ClientStream.SendMsg(m)
}
