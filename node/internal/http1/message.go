package http1

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http/httputil"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// chunkOverhead is the most that framing adds to the data of a chunk: 16 digits and two line breaks.
const chunkOverhead = 16 + 2*len(crlf)

// unknownLength is the length of a body that its last chunk or the end of the connection delimits, as in net/http.
const unknownLength = -1

// A message yields the bytes of a request or response for its next recipient, while they arrive.
type message struct {
	from    *Reader
	pending []byte // the head or the trailers, as far as they have not been returned

	claim          Claim
	retained       int  // bytes of the claim for the parts of a large head that last as long as the message
	pendingIsLarge bool // the claim also covers pending

	remaining  int64     // bytes of the body that have not arrived, or unknownLength
	chunks     io.Reader // decodes the body; nil unless it arrives in chunks
	sendChunks bool

	options     map[string]bool // of the Connection header, which also apply to trailers
	maxTrailers int

	begun    atomic.Bool // a part of the body has arrived
	received atomic.Bool // the whole message has arrived
}

// readHead reads the head of the message, lets parser validate it, and returns it with its headers. The caller must call
// [message.settle] afterward.
func (m *message) readHead(kind sectionKind, parser func(*bufio.Reader) error) (section, fields, error) {
	head, err := m.readSection(kind)
	if err != nil {
		return section{}, nil, err
	}

	headers := headersOf(head.text)
	if err := head.parse(parser); err != nil {
		return section{}, nil, explain(headers)
	}
	m.maxTrailers = kind.limit
	m.pendingIsLarge = head.large
	return head, headers, nil
}

// explain returns why net/http has rejected a head, because it does not export its errors.
func explain(headers fields) error {
	encodings := headers.values(transferEncoding)
	supported := len(encodings) == 0 || (len(encodings) == 1 && strings.EqualFold(encodings[0], "chunked"))
	if !supported {
		return ErrEncoding
	}
	return ErrMalformed
}

// retain adds a part of a head to what the message holds until its end, unless that head is ordinary.
func (m *message) retain(head section, size int) {
	if head.large {
		m.retained += size
	}
}

// setOptions notes the fields that the Connection header of a head names.
func (m *message) setOptions(head section, headers fields) {
	m.options = headers.connectionOptions()
	for key := range m.options {
		m.retain(head, len(key)+costPerItem)
	}
}

// expectBody sets how the body arrives.
func (m *message) expectBody(length int64, chunked bool) {
	m.remaining = length
	if length == 0 {
		m.received.Store(true)
	} else if chunked {
		m.chunks = httputil.NewChunkedReader(m.from.buffered)
	}
}

// Received reports whether the whole message has arrived. It may be called during a Read.
func (m *message) Received() bool { return m.received.Load() }

// Read returns the next bytes of the message, and io.EOF together with the last ones. It consumes nothing of the next
// message. The buffer must be larger than the framing of a chunk. Read must not be called again after an error.
func (m *message) Read(b []byte) (n int, err error) {
	if len(b) <= chunkOverhead {
		return 0, io.ErrShortBuffer
	}
	n = m.takePending(b)

	// A head never waits for its body, but the two stay together if they have arrived together. A server that ignores a
	// small body would otherwise leave it unread, and so reset the connection.
	bodyIsReady := m.chunks == nil && m.from.buffered.Buffered() > 0
	hasSpace := len(b)-n > chunkOverhead
	if !m.Received() && hasSpace && (n == 0 || bodyIsReady) {
		var size int
		size, err = m.readBody(b[n:])
		n += size
		n += m.takePending(b[n:])
	}

	if m.Received() && m.pending == nil {
		return n, io.EOF
	}
	return n, err
}

func (m *message) takePending(b []byte) int {
	n := copy(b, m.pending)
	m.pending = m.pending[n:]
	if n > 0 && len(m.pending) == 0 {
		m.pending = nil // a head can be large, and its body can take hours
		m.settle()
	}
	return n
}

// readBody returns the next part of the body, with the framing for the recipient.
func (m *message) readBody(b []byte) (int, error) {
	if m.remaining == 0 { // only trailers are left, for which the last data has not waited
		return 0, m.finish()
	}

	data := b
	if m.sendChunks {
		data = b[:len(b)-chunkOverhead]
	}
	n, err := m.readData(data)
	if n > 0 {
		m.begun.Store(true)
	}
	if n > 0 && m.sendChunks {
		n = frameChunk(b, n)
	}

	trailersMayBlock := m.chunks != nil && !bytes.HasPrefix(m.from.Buffered(), []byte(crlf))
	if m.remaining == 0 && (n == 0 || !trailersMayBlock) {
		err = m.finish()
	}
	return n, err
}

// readData returns the next part of the body without any framing. At the end of the body, it leaves remaining at zero.
func (m *message) readData(b []byte) (n int, err error) {
	switch {
	case m.chunks != nil:
		n, err = m.chunks.Read(b)
	case m.remaining == unknownLength:
		n, err = m.from.Read(b)
	default:
		n, err = m.from.Read(b[:min(int64(len(b)), m.remaining)])
		m.remaining -= int64(n)
	}

	if errors.Is(err, io.EOF) && m.remaining == unknownLength {
		m.remaining = 0
	}
	if err != nil && m.remaining != 0 {
		return n, m.from.cause()
	}
	return n, nil
}

// frameChunk turns the first n bytes of b into a chunk, and returns its size.
func frameChunk(b []byte, n int) int {
	header := strconv.FormatInt(int64(n), 16) + crlf
	end := len(header) + copy(b[len(header):], b[:n])
	copy(b, header)
	return end + copy(b[end:], crlf)
}

// finish reads what follows the data of the body. The recipient gets the last chunk only once the trailers have proved
// valid, because many act on that chunk alone.
func (m *message) finish() (err error) {
	var trailers fields
	if m.chunks != nil {
		defer m.settle()
		trailers, err = m.readTrailers()
	}
	if err != nil {
		return err
	}

	if m.sendChunks {
		m.pending = trailers.encode("0")
	}
	m.received.Store(true)
	return nil
}

func (m *message) readTrailers() (fields, error) {
	read, err := m.readSection(sectionKind{limit: m.maxTrailers})
	if err != nil {
		return nil, err
	}
	m.pendingIsLarge = read.large

	err = read.parse(func(in *bufio.Reader) error {
		_, err := textproto.NewReader(in).ReadMIMEHeader()
		return err
	})
	if err != nil {
		return nil, err
	}
	if read.text != crlf && !strings.HasSuffix(read.text, crlf+crlf) { // net/http lets only a head end with a bare LF
		return nil, ErrMalformed
	}

	// If the empty line after the last chunk is missing, net/http takes the next request for trailers. The first of them
	// then has a name such as "GET http".
	trailers := splitFields(read.text)
	if slices.ContainsFunc(trailers, field.hasInvalidName) {
		return nil, ErrMalformed
	}

	trailers.removeHopByHop(m.options)
	trailers.remove(contentLength, transferEncoding, host) // some recipients add trailers to the headers
	return trailers, nil
}
