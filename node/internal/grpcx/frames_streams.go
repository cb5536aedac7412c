package grpcx

import (
	"sync"

	"golang.org/x/net/http2"
)

// OpenStreams follows which streams the server of a connection has yet to finish. One goroutine may report the requests while
// another reports the responses.
type OpenStreams struct {
	limit   int
	changed func(open int)

	requests, responses FrameScanner

	mu      sync.Mutex
	open    map[uint32]bool // true while the client may send more
	latest  uint32          // the highest stream that the client has opened
	sending int             // streams in open that are true
	missed  bool            // a stream was beyond the limit
}

// NewOpenStreams returns an OpenStreams that follows at most limit streams at once. It passes their number to changed, which must
// not block.
func NewOpenStreams(limit int, changed func(open int)) *OpenStreams {
	return &OpenStreams{limit: limit, changed: changed, requests: NewFrameScanner(true), open: map[uint32]bool{}}
}

// Received takes the bytes from the client, before the server gets them.
func (s *OpenStreams) Received(b []byte) {
	s.requests.Scan(b, func(h http2.FrameHeader) {
		if h.Type == http2.FrameHeaders {
			s.begin(h.StreamID)
		}
		if h.Type == http2.FrameRSTStream {
			s.end(h.StreamID)
		}
		if endsStream(h) {
			s.endRequest(h.StreamID)
		}
	})
}

// Sent takes the bytes that the server has written.
func (s *OpenStreams) Sent(b []byte) {
	s.responses.Scan(b, func(h http2.FrameHeader) {
		if h.Type == http2.FrameRSTStream || endsStream(h) {
			s.end(h.StreamID)
		}
	})
}

// RequestsComplete reports whether the client has sent the last frame of every open stream.
func (s *OpenStreams) RequestsComplete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sending == 0 && !s.missed
}

// endsStream reports whether a frame is the last one that its sender has for the stream.
func endsStream(h http2.FrameHeader) bool {
	canEnd := h.Type == http2.FrameHeaders || h.Type == http2.FrameData // both have the same flag for it
	return canEnd && h.Flags.Has(http2.FlagHeadersEndStream)
}

func (s *OpenStreams) begin(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id <= s.latest {
		return
	}
	if len(s.open) >= s.limit {
		s.missed = true
		return
	}

	s.latest = id
	s.open[id] = true
	s.sending++
	s.changed(len(s.open))
}

func (s *OpenStreams) endRequest(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[id] {
		s.open[id] = false
		s.sending--
	}
}

func (s *OpenStreams) end(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[id] {
		s.sending--
	}
	delete(s.open, id)
	s.changed(len(s.open))
}
