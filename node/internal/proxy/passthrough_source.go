package proxy

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	// frameOverhead is added to the size of each kept message, so that empty ones count too.
	frameOverhead = 64

	// maxComplete limits the message of a complete request. A route waits for all of it before it calls the backend.
	maxComplete = 16 << 10
)

// A source copies a caller's messages to the outbound stream. Until the call is settled, it keeps
// them so that it can replay them on another stream.
type source struct {
	in        grpc.ServerStream
	reader    *grpcx.WindowReader // of in
	call      *inflight.Call
	limits    limits
	keepFirst bool        // the first message is kept even if memory is scarce, unless it arrives in pieces
	settled   atomic.Bool // no other stream will be tried

	// Set by readAhead. Only run changes ahead afterward.
	ahead    []received
	complete bool // ahead has one small message and the end of the request

	mu          sync.Mutex // held while sending, which keeps the messages in order
	attached    sync.Cond  // signals a change of out or closed
	out         grpc.ClientStream
	cancel      context.CancelFunc // of out
	kept        []*frame
	countedSize int   // of the kept messages that count toward maxKept
	keptSize    int   // of all kept messages
	sentSize    int64 // of all messages so far
	pace        pacer
	started     bool
	ended       bool // the caller has sent its last message
	closed      bool
	err         error
}

// A received is the result of one read from the caller: a message, or the error that ends its side.
type received struct {
	frame *frame
	err   error
}

// readAhead reads the start of a request that the caller has sent completely. It would block for any other, and must
// precede attach.
//
// Most requests are one small message. Having all of it saves a goroutine, and lets gRPC write the headers, the message
// and the end of the stream together.
func (s *source) readAhead() {
	// A decompressed message can be much larger than the stream's window, and the call may wait for a provider.
	if inflight.Compression(s.in.Context()) != "" {
		return
	}

	first := s.read()
	s.ahead = append(make([]received, 0, 2), first)
	s.call.Keep(first.frame.data.Len()) // the call may wait for a provider
	if first.err != nil || first.frame.isPiece() || first.frame.data.Len() > maxComplete {
		return
	}

	second := s.read()
	s.ahead = append(s.ahead, second)
	s.call.Keep(first.frame.data.Len() + second.frame.data.Len())
	s.complete = errors.Is(second.err, io.EOF)
}

// read blocks until the caller has sent another message or has ended its side.
func (s *source) read() received {
	f := new(frame)
	err := f.receive(s.in, s.reader)
	if err == nil {
		return received{frame: f, err: s.limits.checkSize(f, inflight.Request)}
	}
	if !errors.Is(err, io.EOF) {
		s.limits.noteRequestError(err)
	}
	return received{frame: f, err: err}
}

// next is like read, but first returns what was read ahead.
func (s *source) next() received {
	if len(s.ahead) == 0 {
		return s.read()
	}
	r := s.ahead[0]
	s.ahead = s.ahead[1:]
	return r
}

// attach replays the kept messages on out and sends later ones there.
func (s *source) attach(out grpc.ClientStream, cancel context.CancelFunc) {
	isFirst := s.replay(out, cancel)
	switch {
	case !isFirst:
	case s.complete: // gRPC queues a stream's first message without waiting for the receiver
		s.run()
	default:
		go s.run()
	}
}

// replay makes out the current stream, and sends it what the earlier ones got. It reports whether there were none.
func (s *source) replay(out grpc.ClientStream, cancel context.CancelFunc) (isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out, s.cancel = out, cancel
	for _, f := range s.kept {
		if out.SendMsg(f.message()) != nil {
			break // RecvMsg reports why
		}
	}
	switch {
	case s.err != nil:
		cancel()
	case s.ended:
		_ = out.CloseSend()
	}
	s.attached.Signal()

	isFirst = !s.started
	s.started = true
	return isFirst
}

// detach stops sending to the stream, which must have been canceled unless the source is complete. It returns the error that
// ended the caller's side, if any. Whether the call is settled does not change until the next attach.
func (s *source) detach() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = nil
	return s.err
}

// close releases the kept messages once the call is over.
func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.release()
	if !s.started {
		s.dropAhead()
	}
	s.attached.Signal()
}

// run copies the caller's messages until the caller ends its side or no more are wanted.
func (s *source) run() {
	defer s.dropAhead()
	s.call.Keep(0) // from here on, send counts what it keeps
	for {
		r := s.next()
		if r.err != nil {
			s.end(r.err)
			return
		}
		if !s.send(r.frame) {
			return
		}
	}
}

// dropAhead frees the messages that were read ahead and will not be sent.
func (s *source) dropAhead() {
	for _, r := range s.ahead {
		r.frame.free()
	}
	s.ahead = nil
}

// send passes one message on, and reports whether more are wanted. It blocks while no stream is attached. It keeps the
// message for a replay, unless the kept messages become too large, which settles the call.
func (s *source) send(f *frame) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.out == nil && !s.closed {
		s.attached.Wait()
	}
	if s.closed {
		f.free()
		return false
	}
	fits := s.call.Budget().CanKeep(int64(f.data.Len()))
	exempt := len(s.kept) == 0 && (s.keepFirst || fits) // a unary request of any size can be retried
	if !exempt {
		s.countedSize += f.data.Len() + frameOverhead
	}
	scarce := s.countedSize > minKept && s.countedSize <= maxKept && !fits
	if s.countedSize > maxKept || scarce {
		s.settled.Store(true)
	}

	// Pacing rules out a retry, because a message that is kept for one is not freed when it is written.
	size := f.data.Len()
	mayPace := s.settled.Load() && s.sentSize >= minKept
	marked := mayPace && s.pace.mark(f)
	s.sentSize += int64(size)

	s.call.Sending(inflight.Request, size)
	err := s.out.SendMsg(f.message())
	s.call.Sent(inflight.Request)
	if scarce {
		// As a side effect, Context makes gRPC give up its own retry and release its copies of the messages.
		s.out.Context()
	}

	s.kept = append(s.kept, f)
	s.keptSize += size
	if s.settled.Load() {
		s.release()
		if marked && err == nil {
			s.pace.wait(s.out.Context(), inflight.Request, size) // needs the side effect of Context too
		}
		return err == nil
	}
	s.call.Keep(s.keptSize)
	return true // even after an error, because the next stream may take the call
}

// end half-closes the stream if the caller is done, and cancels it if the caller failed.
func (s *source) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = errors.Is(err, io.EOF)
	if !s.ended {
		s.err = err
		s.cancel()
	} else if s.out != nil {
		_ = s.out.CloseSend()
	}
}

// settle commits the call to its current stream, and releases the kept messages. It does not block.
func (s *source) settle() {
	if !s.settled.Swap(true) && s.mu.TryLock() { // a send that holds the lock releases them itself
		s.release()
		s.mu.Unlock()
	}
}

// release frees the kept messages. The caller holds the lock.
func (s *source) release() {
	for _, f := range s.kept {
		f.free()
	}
	s.kept, s.keptSize = s.kept[:0], 0
	s.call.Keep(0)
}
