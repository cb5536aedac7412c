package grpcx

import (
	"encoding/binary"
	"math"
	"sync"

	"golang.org/x/net/http2"
)

// FrameHeaderSize is the size of a frame without its payload.
const FrameHeaderSize = 9

// A FrameScanner follows one direction of a connection. The zero value follows the frames of a server.
type FrameScanner struct {
	start [FrameHeaderSize + 8]byte // of the current frame; enough for a whole PING
	seen  int                       // bytes of the current frame so far; negative in the client's preface
	gap   bool
}

// NewFrameScanner returns a scanner for the frames that a client sends, or for those of a server if client is false.
func NewFrameScanner(client bool) FrameScanner {
	if client {
		return FrameScanner{seen: -len(http2.ClientPreface)}
	}
	return FrameScanner{}
}

// Scan consumes b. It calls ended, unless that is nil, after the last byte of each frame.
func (s *FrameScanner) Scan(b []byte, ended func(http2.FrameHeader)) {
	for len(b) > 0 {
		n, complete := s.next(b)
		b = b[n:]
		if complete && ended != nil {
			ended(s.header())
		}
	}
}

// ScanToGap consumes b up to the first point at which [FrameScanner.AtGap] holds, and returns the number of bytes consumed.
func (s *FrameScanner) ScanToGap(b []byte) (n int) {
	for n < len(b) && !s.gap {
		used, _ := s.next(b[n:])
		n += used
	}
	return n
}

// AtGap reports whether another frame may be inserted now. None may precede the first frame, or interrupt a header block.
func (s *FrameScanner) AtGap() bool { return s.gap }

// Start returns the header of the frame that has just ended, and up to 8 bytes of its payload. The next scan overwrites them.
func (s *FrameScanner) Start() []byte {
	return s.start[:min(len(s.start), FrameHeaderSize+payloadSize(s.start[:]))]
}

// next consumes b up to the end of the current frame. It returns the number of bytes consumed, and whether the frame
// has ended.
func (s *FrameScanner) next(b []byte) (n int, ended bool) {
	// Most frames are small and arrive whole. Every call passes several scanners, so this case skips the loop.
	if s.seen == 0 && len(b) >= FrameHeaderSize {
		if size := FrameHeaderSize + payloadSize(b); size <= len(b) {
			copy(s.start[:], b)
			s.gap = !s.inHeaders()
			return size, true
		}
	}

	s.gap = false
	for n < len(b) {
		// While s.seen is negative, skip the rest of the preface. After that, keep the start of each frame.
		step := min(len(b)-n, -s.seen)
		if s.seen >= 0 {
			step = min(len(b)-n, s.size()-s.seen)
			copy(s.start[min(s.seen, len(s.start)):], b[n:n+step])
		}
		n += step
		s.seen += step
		if s.seen == s.size() {
			s.seen = 0
			s.gap = !s.inHeaders()
			return n, true
		}
	}
	return n, false
}

func (s *FrameScanner) header() http2.FrameHeader {
	return http2.FrameHeader{
		Length:   binary.BigEndian.Uint32(s.start[:]) >> 8,
		Type:     http2.FrameType(s.start[3]),
		Flags:    http2.Flags(s.start[4]),
		StreamID: binary.BigEndian.Uint32(s.start[5:]) & math.MaxInt32,
	}
}

// payloadSize returns the length field of a frame header.
func payloadSize(header []byte) int { return int(binary.BigEndian.Uint32(header) >> 8) }

// size returns the length of the current frame. Until its header is complete, that is the length of the header.
func (s *FrameScanner) size() int {
	if s.seen < FrameHeaderSize {
		return FrameHeaderSize
	}
	return FrameHeaderSize + payloadSize(s.start[:])
}

// inHeaders reports whether the frame that has just ended leaves a header block open.
func (s *FrameScanner) inHeaders() bool {
	kind, flags := http2.FrameType(s.start[3]), http2.Flags(s.start[4])
	hasHeaders := kind == http2.FrameHeaders || kind == http2.FrameContinuation
	return hasHeaders && !flags.Has(http2.FlagHeadersEndHeaders)
}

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
