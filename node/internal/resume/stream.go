// Package resume continues a byte stream on one connection after another (B12). It adds no framing: each end keeps what it
// has written until the layer above confirms it, and sends the rest again on the next connection.
//
// The package must not dial, authenticate or decide how long to wait. Package transport does the first two, and package
// patience the third.
//
// The stream runs above TLS. Beneath it, resumption would need its own framing and proof, would check no certificate
// on return, and could not pass relays, which route by the ClientHello. Resuming each tunnel would need its own flow
// control, and second implementations of eviction, draining and closing. With QUIC only clients migrate, and relays
// would need UDP. MPTCP is limited to Linux, and survives neither a reset nor a router's new address.
package resume

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// MinKept is how many unconfirmed bytes a stream may always keep. Beyond it, writes block while they cannot be sent.
	MinKept = 64 << 10

	// maxOverdraft is how much may be written beyond Config.Limit. The writer cannot pause within a frame, and must still
	// answer its peer.
	maxOverdraft = 512 << 10

	// goodbyeTime is how long an aborted stream tries to tell its peer not to wait.
	goodbyeTime = 50 * time.Millisecond
)

var (
	errOffset      = errors.New("the peer asks for data that is not kept")
	errUnconfirmed = errors.New("the peer does not confirm the data that it receives")
)

// A Carrier is a connection that a stream runs on. Read must return io.EOF only if the peer has called CloseWrite, and
// must repeat any error but a timeout.
type Carrier interface {
	io.ReadWriter
	CloseWrite() error
	SetReadDeadline(time.Time) error

	// Attached is called when the carrier takes over a stream. It must not block or call the stream.
	Attached()

	// Close and Discard interrupt all calls, and must not block. Discard also drops the data that is not sent yet.
	Close() error
	Discard()
}

// Config holds the limits and callbacks of a [Stream]. All fields are required.
type Config struct {
	// Limit returns the number of unconfirmed bytes at which the writer should pause, which may change. The stream fails if
	// it goes on for long. Limit must not block or call the stream.
	Limit func() int64

	// Allocated receives each change of the memory for unconfirmed bytes. It must not block or call the stream.
	Allocated func(bytes int64)

	// Changed is called when a carrier has failed, and when the stream has ended. It may call the stream.
	Changed func()
}

// A Stream is a byte stream that outlives its carriers. Every byte arrives once and in order, and Read returns io.EOF
// only after all that the peer has written. It allows one reader and one writer at a time.
type Stream struct {
	config Config
	done   chan struct{}

	mu        sync.Mutex
	changed   sync.Cond
	link      *link // nil while the stream is detached
	attempt   uint32
	kept      buffer
	overdraft int64 // bytes that were written beyond the limit, less those confirmed since
	read      uint64
	reading   bool  // Read is in progress
	err       error // of Read and Write
	ended     bool  // err is set, and no carrier can be attached
}

// A link is the state of one carrier. The stream's lock guards it.
type link struct {
	Carrier
	sent      uint64 // the offset of the next byte to write to it
	writing   bool
	replaying bool // a goroutine writes the kept bytes, so Write only adds to them
	failed    bool // a write has failed; the reader finds out why, after the data that precedes the failure
}

// New returns a stream on its first carrier.
func New(first Carrier, c Config) *Stream {
	s := &Stream{config: c, done: make(chan struct{}), link: &link{Carrier: first}, kept: buffer{allocated: c.Allocated}}
	s.changed.L = &s.mu
	return s
}

// Read blocks while the stream is detached.
func (s *Stream) Read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var n int
	s.reading = true
	for n == 0 && len(b) > 0 && s.err == nil {
		n = s.receive(b)
	}
	s.reading = false

	if s.err == nil {
		return n, nil
	}
	s.changed.Broadcast() // see drain
	return n, s.err
}

// receive reads from the carrier once, or waits for a change if there is none. It releases the lock meanwhile.
func (s *Stream) receive(b []byte) int {
	l := s.link
	if l == nil {
		s.changed.Wait()
		return 0
	}

	wasOpen := s.err == nil
	s.mu.Unlock()
	n, err := l.Read(b)
	s.mu.Lock()

	if s.link != l {
		return 0 // the peer may already have the count, so the next carrier repeats these bytes
	}
	s.read += uint64(n) //nolint:gosec // not negative

	interrupted := wasOpen && s.err != nil // by Finish
	switch {
	case err == nil || n > 0 || interrupted:
	case errors.Is(err, io.EOF):
		s.end(io.EOF)
	default:
		s.detach()
		s.mu.Unlock()
		l.Discard()
		s.config.Changed()
		s.mu.Lock()
	}
	return n
}

// Write keeps b, and sends it if it can. It blocks while the carrier does, or while [MinKept] bytes wait for one.
func (s *Stream) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.err == nil && !s.link.writable() && s.kept.size() >= MinKept {
		s.changed.Wait()
	}
	if size := s.kept.size(); size >= MinKept && size >= s.config.Limit() {
		s.overdraft += int64(len(b))
	}
	if s.overdraft > maxOverdraft {
		s.end(errUnconfirmed)
	}
	if s.err != nil {
		return 0, s.err
	}

	s.kept.append(b)
	if s.link.writable() {
		s.send(s.link, b)
	}
	return len(b), nil
}

// writable reports whether l has been given everything so far. l may be nil.
func (l *link) writable() bool { return l != nil && !l.replaying && !l.failed }

// send writes the next bytes to a carrier. It releases the lock meanwhile.
func (s *Stream) send(l *link, b []byte) {
	l.writing = true
	s.mu.Unlock()
	_, err := l.Write(b)
	s.mu.Lock()

	l.writing = false
	l.sent += uint64(len(b))
	l.failed = err != nil
	if s.err != nil {
		s.changed.Broadcast() // see awaitWrite
	}
}

// awaitWrite waits until no write to l is in progress. The stream must be closed.
func (s *Stream) awaitWrite(l *link) {
	for l.writing {
		s.changed.Wait()
	}
}

// replay sends the bytes that l lacks. It must run beside the reader, because the peer replays at the same time.
func (s *Stream) replay(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.awaitWrite(l)
	var chunk []byte
	for s.link == l && !l.failed && l.sent < s.kept.end {
		if l.sent < s.kept.start {
			s.end(errOffset) // the peer has confirmed bytes that it cannot have
			return
		}
		chunk = append(chunk[:0], s.kept.at(l.sent)...) // a copy, because a confirmation can free the original
		s.send(l, chunk)
	}
	l.replaying = false
	s.changed.Broadcast()

	if finished := s.err != nil; finished && s.link == l && !l.failed {
		s.mu.Unlock()
		_ = l.CloseWrite() // after a failure, the next carrier tries again
		s.mu.Lock()
	}
}

// Confirm frees the bytes before an offset, of which it takes the low 32 bits. It ignores an outdated or impossible one.
func (s *Stream) Confirm(offset uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()

	to := s.kept.start + uint64(offset-uint32(s.kept.start)) //nolint:gosec // offsets wrap
	if to <= s.kept.end && !s.ended {
		s.release(to)
	}
}

// release frees the bytes before an offset, which the peer has.
func (s *Stream) release(offset uint64) {
	before := s.kept.size()
	s.kept.release(offset)
	s.overdraft = max(0, s.overdraft-(before-s.kept.size()))
}

// Detach discards the carrier, if there is one.
func (s *Stream) Detach() {
	s.mu.Lock()
	old := s.detach()
	s.mu.Unlock()
	old.discard()
}

// detach stops using the carrier. It returns its link, if any, which the caller must close without the lock.
func (s *Stream) detach() *link {
	old := s.link
	s.link = nil
	return old
}

// discard closes the carrier of l, unless l is nil.
func (l *link) discard() {
	if l != nil {
		l.Discard()
	}
}

// A State describes a stream at one moment.
type State struct {
	Detached bool
	Ended    bool
	Written  uint64
	Kept     int64
}

// State returns the stream's current state.
func (s *Stream) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return State{Detached: s.link == nil, Ended: s.ended, Written: s.kept.end, Kept: s.kept.size()}
}

// Done returns a channel that is closed when the stream has ended and closed its carrier.
func (s *Stream) Done() <-chan struct{} { return s.done }

// Finish makes reads and writes fail, but still delivers what was written, on further carriers if necessary. The stream
// ends when the peer has closed it too. Finish does not block.
func (s *Stream) Finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	s.err = net.ErrClosed
	s.changed.Broadcast()

	l := s.link
	if l != nil {
		_ = l.SetReadDeadline(time.Unix(1, 0)) // interrupts Read; fails only if that does too
	}
	if l.writable() {
		l.replaying = true
		go s.replay(l)
	}
	go s.drain(l)
}

// drain discards what arrives on a finished stream until it ends. interrupted is the link whose read Finish has
// interrupted, or nil.
func (s *Stream) drain(interrupted *link) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.reading {
		s.changed.Wait()
	}
	if interrupted != nil {
		_ = interrupted.SetReadDeadline(time.Time{}) // fails only if the read does too
	}

	ignored := make([]byte, 4<<10)
	for !s.ended {
		s.receive(ignored)
	}
}

// Abort ends the stream, and makes reads and writes fail with the reason. It does not block.
func (s *Stream) Abort(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(reason)
}

// end implements Abort. The reason io.EOF means that the peer has closed the stream.
func (s *Stream) end(reason error) {
	if s.ended {
		return
	}
	s.ended = true
	if s.err == nil {
		s.err = reason
	}
	s.kept.free()
	s.changed.Broadcast()

	go func(l *link) {
		if l != nil {
			s.sayGoodbye(l, errors.Is(reason, io.EOF))
		}
		close(s.done)
		s.config.Changed()
	}(s.detach())
}

// sayGoodbye closes the last carrier. Without CloseWrite, the peer would take that for a broken path, and wait. With it,
// the peer reads io.EOF, so it must have all data, unless it has stopped reading.
func (s *Stream) sayGoodbye(l *link, peerClosed bool) {
	defer l.Close()
	defer time.AfterFunc(goodbyeTime, func() { _ = l.Close() }).Stop()

	s.mu.Lock()
	s.awaitWrite(l)
	complete := l.sent == s.kept.end || peerClosed
	usable := !l.failed
	s.mu.Unlock()

	if complete && usable {
		_ = l.CloseWrite() // after a failure, the peer finds out when it tries to resume
	}
}
