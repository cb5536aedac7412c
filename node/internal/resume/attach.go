package resume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// This file moves a stream to a new carrier. See "Resumable connections" in docs/internals/protocol.md.

// An ID names a stream between two nodes. It does not authenticate.
type ID [16]byte

// A Hello is the caller's request to continue a stream on the carrier that it arrives on.
type Hello struct {
	ID      ID
	Attempt uint32 // higher than any earlier one, so that a delayed request cannot displace a later carrier
	Read    uint64 // bytes of the stream so far
}

// An answer is the provider's response to a [Hello].
type answer struct {
	Status status
	Read   uint64 // bytes of the stream so far, if the status is accepted
}

type status uint8

const (
	refused   status = iota // the stream does not exist, or has ended
	accepted                // both ends continue from the other's count
	postponed               // another answer follows
)

// ErrEnded means that a stream cannot be resumed, now or later.
var ErrEnded = errors.New("the peer no longer has the session: it has stopped waiting, restarted or withdrawn access")

var errSuperseded = errors.New("a later attempt has taken over the connection")

// ReadHello reads the request with which a later carrier begins.
func ReadHello(r io.Reader) (h Hello, err error) {
	err = binary.Read(r, binary.BigEndian, &h)
	return h, err
}

// Refuse answers a [Hello] for a stream that will never continue.
func Refuse(w io.Writer) error { return binary.Write(w, binary.BigEndian, answer{Status: refused}) }

// Postpone asks the sender of a [Hello] to keep waiting for an answer.
func Postpone(w io.Writer) error { return binary.Write(w, binary.BigEndian, answer{Status: postponed}) }

// Resume moves the caller's end of a stream to c, and discards the previous carrier. Each of the provider's answers may
// take as long as timeout. No data passes until admit has returned nil. After an error, the stream has no carrier, and
// the caller must close c. Only one Resume may run at a time.
func (s *Stream) Resume(c Carrier, id ID, timeout time.Duration, admit func() error) error {
	s.mu.Lock()
	s.attempt++
	hello := Hello{ID: id, Attempt: s.attempt, Read: s.read}
	old := s.detach()
	s.mu.Unlock()

	// The old carrier stays open until the provider has left it, so that the provider does not take its end for an exit.
	peerRead, err := request(c, hello, timeout)
	old.discard()
	if err != nil {
		return err
	}

	if err := admit(); err != nil {
		return err
	}
	return s.attach(c, hello.Attempt, peerRead)
}

// request sends a hello, and returns the count in the answer that accepts it.
func request(c Carrier, hello Hello, timeout time.Duration) (peerRead uint64, err error) {
	if err := binary.Write(c, binary.BigEndian, hello); err != nil {
		return 0, err
	}

	a := answer{Status: postponed}
	for a.Status == postponed {
		_ = c.SetReadDeadline(time.Now().Add(timeout)) // fails only if the read does too
		if err := binary.Read(c, binary.BigEndian, &a); err != nil {
			return 0, fmt.Errorf("resume connection: %w", err)
		}
	}
	if a.Status != accepted {
		return 0, ErrEnded
	}
	return a.Read, c.SetReadDeadline(time.Time{})
}

// Accept moves the provider's end of a stream to the carrier on which hello has arrived, and discards the previous
// carrier. After an error, the caller must close c.
func (s *Stream) Accept(c Carrier, hello Hello) error {
	s.mu.Lock()
	switch {
	case s.ended:
		s.mu.Unlock()
		return errors.Join(ErrEnded, Refuse(c))
	case hello.Attempt <= s.attempt:
		s.mu.Unlock()
		return errSuperseded
	}
	s.attempt = hello.Attempt
	a := answer{Status: accepted, Read: s.read}
	old := s.detach()
	s.mu.Unlock()

	old.discard()
	if err := binary.Write(c, binary.BigEndian, a); err != nil {
		return err
	}
	return s.attach(c, hello.Attempt, hello.Read)
}

// attach continues a detached stream on c, after the bytes that the peer has read.
func (s *Stream) attach(c Carrier, attempt uint32, peerRead uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.ended:
		return ErrEnded
	case attempt != s.attempt:
		return errSuperseded
	case peerRead < s.kept.start || peerRead > s.kept.end:
		s.end(errOffset)
		return errOffset
	}

	s.release(peerRead)
	s.link = &link{Carrier: c, sent: peerRead, replaying: true}
	c.Attached()
	s.changed.Broadcast()
	go s.replay(s.link)
	return nil
}
