package proxy

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/g2g-net/g2g/node/internal/chans"
)

// maxSilence is how long a backend may stay silent after its client may have left. A client that has closed its connection
// looks like one that has half-closed it. Without a limit, the requests to one hung backend would therefore use up a rule
// that all services share.
const maxSilence = 15 * time.Second

var errUnwanted = errors.New("the backend takes no more of the request")

// send passes the request to the backend, and deals with the client until the response has ended, as far as that is
// necessary. It returns nil if the client has sent the whole request.
func (x *exchange) send() error {
	err := x.conn.readUntil(x.ended, x.copyRequest)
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
		buffer := chunks.Get(chunkSize)
		n, readErr := x.request.Read(*buffer)
		*buffer = (*buffer)[:n]
		if !isHead && x.declined() {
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

// declined reports whether the response has declined the body. It does not block.
func (x *exchange) declined() bool {
	return x.answered.Err() != nil && x.response != nil && x.response.DeclinesBody
}

// watchClient lets the backend know if the client leaves between its request and the end of the response. It leaves any
// further bytes unread, because they belong to the next request.
func (x *exchange) watchClient() {
	err := x.conn.readUntil(x.responded, x.conn.requests.Await)
	switch {
	case err == nil || errors.Is(err, os.ErrDeadlineExceeded):
	case !errors.Is(err, io.EOF):
		x.client.close()
		x.leave()
	case x.request.Upgrade: // after a switch, splice passes the half-close on, and a second one would end the tunnel
		x.limitSilence()
	default:
		x.halfClose()
		x.limitSilence()
	}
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
	chans.Sleep(x.responded, lastRead)
	x.client.close()
}

// limitSilence waits for the end of the response, and leaves the tunnel if the backend sends nothing for maxSilence.
func (x *exchange) limitSilence() {
	for wait := maxSilence; wait > 0; wait = maxSilence - x.in.silence() {
		if !chans.Sleep(x.responded, wait) {
			return
		}
	}
	x.leave()
}

// closeTunnel ends the tunnel after the last message. A backend that closes its end in time counts as no error.
func (x *exchange) closeTunnel() {
	x.halfClose()

	var patience time.Duration
	switch {
	case x.delivered && x.request.HasBody: // the backend may still be reading
		patience = maxSilence
	case x.delivered:
		patience = lastRead
	}
	if chans.Sleep(x.ended, patience) {
		x.leave()
	}
}

// halfClose shows the backend that nothing follows.
func (x *exchange) halfClose() {
	if !x.halfClosed.Swap(true) {
		_ = x.out.SendMsg(new(frame)) // the other direction reports a failure
	}
}

// leave makes the provider close the backend's connection. Unlike cancel, it delivers all that has been sent first.
func (x *exchange) leave() {
	x.halfClose()
	_ = x.out.CloseSend() // never fails
}
