package grpcx

import (
	"encoding/binary"
	"math"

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
