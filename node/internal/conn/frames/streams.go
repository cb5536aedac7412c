package frames

import (
	"sync"

	"golang.org/x/net/http2"
)

// Streams follows which streams the server of a connection has yet to finish. One goroutine may report the requests while
// another reports the responses.
type Streams struct {
	limit   int
	changed func(open int)

	requests, responses Scanner

	mu     sync.Mutex
	open   map[uint32]struct{}
	latest uint32 // the highest stream that the client has opened
}

// NewStreams returns a Streams that follows at most limit streams at once. It passes their number to changed, which must
// not block.
func NewStreams(limit int, changed func(open int)) *Streams {
	return &Streams{limit: limit, changed: changed, requests: NewScanner(true), open: map[uint32]struct{}{}}
}

// Received takes the bytes from the client, before the server gets them.
func (s *Streams) Received(b []byte) {
	s.requests.Scan(b, func(h http2.FrameHeader) {
		if h.Type == http2.FrameHeaders {
			s.begin(h.StreamID)
		}
		if h.Type == http2.FrameRSTStream {
			s.end(h.StreamID)
		}
	})
}

// Sent takes the bytes that the server has written.
func (s *Streams) Sent(b []byte) {
	s.responses.Scan(b, func(h http2.FrameHeader) {
		canEnd := h.Type == http2.FrameHeaders || h.Type == http2.FrameData // both have the same flag for it
		if h.Type == http2.FrameRSTStream || (canEnd && h.Flags.Has(http2.FlagHeadersEndStream)) {
			s.end(h.StreamID)
		}
	})
}

func (s *Streams) begin(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id > s.latest && len(s.open) < s.limit {
		s.latest = id
		s.open[id] = struct{}{}
		s.changed(len(s.open))
	}
}

func (s *Streams) end(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
	s.changed(len(s.open))
}
