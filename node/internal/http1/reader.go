// Package http1 turns the HTTP/1.0 and HTTP/1.1 messages that a proxy receives into those that it sends on.
//
// Package net/http decides whether a message is valid and where it ends. It also adds, sorts and renames headers, so
// those are taken from the bytes that it has parsed. The framing is always regenerated, which means that the next
// recipient cannot see the end of a message elsewhere than this package did.
//
// The errors of net/http quote their input, which can hold secrets. No error of this package does.
package http1

import (
	"bufio"
	"cmp"
	"errors"
	"io"
)

const bufferSize = 4 << 10

// An InvalidError says why a message cannot be passed on. A message that ends early yields io.ErrUnexpectedEOF instead,
// and any other error is that of the connection or of the message's [Claim].
type InvalidError string

func (e InvalidError) Error() string { return string(e) }

// The ways in which a message can be invalid.
const (
	ErrMalformed InvalidError = "malformed HTTP message"
	ErrTooLarge  InvalidError = "the headers are too large; g2g's limit is 64 KiB for a request and 1 MiB for a response"
	ErrVersion   InvalidError = "only HTTP/1.0 and HTTP/1.1 are supported"
	ErrEncoding  InvalidError = "the only supported Transfer-Encoding is chunked"
	errChunked10 InvalidError = "HTTP/1.0 does not allow Transfer-Encoding"
	errSwitched  InvalidError = "status 101 answers a request that has not asked for an upgrade"
)

// A Reader reads the messages in one direction of a connection. Each must be read to its end before the next.
type Reader struct {
	source   source
	buffered *bufio.Reader
}

// NewReader returns a Reader of conn.
func NewReader(conn io.Reader) *Reader {
	r := &Reader{source: source{conn: conn}}
	r.buffered = bufio.NewReaderSize(&r.source, bufferSize)
	return r
}

// Read returns the bytes that follow the last message, for a connection that no longer carries HTTP.
func (r *Reader) Read(b []byte) (int, error) { return r.buffered.Read(b) }

// Buffered returns the bytes that have been taken from the connection but not read. They are valid until the next read.
func (r *Reader) Buffered() []byte {
	b, _ := r.buffered.Peek(r.buffered.Buffered()) // cannot fail
	return b
}

// AwaitEnd reads ahead until the connection ends or fails, and returns the error. It returns nil if the buffer fills
// first. It consumes nothing, and the Reader stays usable after a timeout.
func (r *Reader) AwaitEnd() error {
	_, err := r.buffered.Peek(bufferSize)
	return err
}

// AwaitRequest blocks until a request begins. It skips empty lines, which some clients send after a body (RFC 9112,
// section 2.2).
func (r *Reader) AwaitRequest() error {
	for {
		next, err := r.buffered.Peek(1)
		if err != nil || (next[0] != '\r' && next[0] != '\n') {
			return err
		}
		_, _ = r.buffered.Discard(1) // cannot fail after Peek
	}
}

// cause returns why a parser has failed. The parser's own error does not show that, because it takes a line that the
// connection has cut short for a malformed one.
func (r *Reader) cause() error {
	switch {
	case r.source.err == nil:
		return ErrMalformed
	case errors.Is(r.source.err, io.EOF):
		return io.ErrUnexpectedEOF
	}
	return r.source.err
}

// A source is the connection beneath the buffer of a Reader.
type source struct {
	conn io.Reader
	err  error // the first since the last section began
}

func (s *source) Read(b []byte) (int, error) {
	n, err := s.conn.Read(b)
	s.err = cmp.Or(s.err, err)
	return n, err
}
