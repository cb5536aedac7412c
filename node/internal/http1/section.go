package http1

import (
	"bufio"
	"bytes"
	"errors"
	"strings"
	"sync"
)

// Limits on the head of a message, which is its start line and its headers. They also apply to its trailers.
const (
	maxRequestHead  = 64<<10 + bufferSize // what a server of net/http accepts with a limit of 64 KiB
	maxResponseHead = 1 << 20
)

// A section within both of these limits is ordinary, and claims no memory. An item is a line, or an element of a list.
const (
	ordinarySize  = 8 << 10
	ordinaryItems = 256
)

// While a section is parsed, it takes about this many bytes of memory for each of its bytes, and for each of its items.
const (
	costPerByte = 5
	costPerItem = 200
)

// A Claim reserves the memory that a large head or large trailers take. A message resizes its claim as necessary, and fails
// with the error of Resize. Shrinking must succeed. The claim's owner releases it after the last use of the message.
type Claim interface {
	Resize(n int) error
}

// A section is a head or the trailers of a message, including the empty line at the end.
type section struct {
	text  string
	large bool // it is not ordinary
}

// A sectionKind says how a section begins, and how large it can be.
type sectionKind struct {
	limit   int
	isStart func(line []byte) bool // reports whether a line could be the start line; nil for trailers
}

var (
	requestHead  = sectionKind{maxRequestHead, func(line []byte) bool { return bytes.Contains(line, []byte(" HTTP/")) }}
	responseHead = sectionKind{maxResponseHead, func(line []byte) bool { return bytes.HasPrefix(line, []byte("HTTP/")) }}
)

// readSection reads the next section, and claims the memory for parsing it. The caller must call [message.settle] afterward.
//
// Nothing is parsed before the whole section has arrived, because its parsed form can be fifty times as large, and the sender
// decides for how long it stays incomplete.
func (m *message) readSection(kind sectionKind) (section, error) {
	text, err := m.collect(kind)
	if err != nil {
		return section{}, err
	}

	items := bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte(","))
	large := len(text) > ordinarySize || items > ordinaryItems
	if large {
		if err := m.claim.Resize(m.retained + costPerByte*len(text) + costPerItem*items); err != nil {
			return section{}, err
		}
	}
	return section{text: string(text), large: large}, nil
}

// collect returns the lines up to the first empty one. It fails at a line that cannot be valid, because a peer that speaks
// another protocol may send no more.
func (m *message) collect(kind sectionKind) (text []byte, err error) {
	m.from.source.err = nil
	for lineStart := 0; ; {
		part, readErr := m.from.buffered.ReadSlice('\n')
		if readErr != nil && !errors.Is(readErr, bufio.ErrBufferFull) {
			return nil, m.from.cause()
		}
		if text, err = m.extend(text, part, kind.limit); err != nil {
			return nil, err
		}
		if readErr != nil { // the line continues
			continue
		}

		line := text[lineStart:]
		switch {
		case lineStart == 0 && kind.isStart != nil:
			if !kind.isStart(line) {
				return nil, ErrMalformed
			}
		case string(line) == crlf || string(line) == "\n":
			return text, nil
		case !couldBeField(line):
			return nil, ErrMalformed
		}
		lineStart = len(text)
	}
}

func couldBeField(line []byte) bool {
	isFolded := line[0] == ' ' || line[0] == '\t'
	return isFolded || bytes.Contains(line, []byte(":"))
}

// extend appends part to the text of a section. It claims the memory for a large one before it allocates that.
func (m *message) extend(text, part []byte, limit int) ([]byte, error) {
	size := len(text) + len(part)
	if size > limit {
		return nil, ErrTooLarge
	}
	if size <= cap(text) {
		return append(text, part...), nil
	}

	capacity := min(max(2*cap(text), size+m.from.buffered.Buffered()), limit)
	if size <= ordinarySize {
		capacity = min(capacity, ordinarySize)
	} else if err := m.claim.Resize(m.retained + capacity); err != nil {
		return nil, err
	}
	grown := append(make([]byte, 0, capacity), text...)
	return append(grown, part...), nil
}

// settle resizes the claim to what the message still holds. That is never more than parsing has taken.
func (m *message) settle() {
	size := m.retained
	if m.pendingIsLarge {
		size += len(m.pending)
	}
	_ = m.claim.Resize(size) // it shrinks
}

// parsers holds the buffers through which net/http reads sections.
var parsers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, bufferSize) }}

// parse passes the section to a parser of net/http. It returns ErrMalformed unless that accepts exactly the whole section.
func (s section) parse(parser func(*bufio.Reader) error) error {
	text := strings.NewReader(s.text)
	in := parsers.Get().(*bufio.Reader)
	in.Reset(text)
	defer parsers.Put(in)
	defer in.Reset(nil)

	if err := parser(in); err != nil || in.Buffered()+text.Len() > 0 {
		return ErrMalformed
	}
	return nil
}
