package transport

// HTTP/2 framing (RFC 9113).
const (
	clientPreface     = 24
	frameHeader       = 9
	headersFrame      = 1
	settingsFrame     = 4
	pingFrame         = 6
	continuationFrame = 9
	ackFlag           = 1
	endHeadersFlag    = 4
)

// A frameScanner follows the frames in one direction of an HTTP/2 connection.
type frameScanner struct {
	start [frameHeader + 8]byte // of the current frame; enough for a whole PING
	seen  int                   // bytes of the current frame so far; negative in the client's preface
}

// newFrameScanner returns a scanner for the frames that a client sends, or for those of a server if client is false.
func newFrameScanner(client bool) frameScanner {
	if client {
		return frameScanner{seen: -clientPreface}
	}
	return frameScanner{}
}

// next consumes b up to the end of the current frame. It returns the number of bytes consumed, and whether the frame
// has ended.
func (s *frameScanner) next(b []byte) (n int, ended bool) {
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
			return n, true
		}
	}
	return n, false
}

// size returns the length of the current frame. Until its header is complete, that is the length of the header.
func (s *frameScanner) size() int {
	if s.seen < frameHeader {
		return frameHeader
	}
	// The header starts with the 24-bit length of the payload.
	return frameHeader + int(s.start[0])<<16 + int(s.start[1])<<8 + int(s.start[2])
}

// inHeaders reports whether the frame that has just ended leaves a header block open.
func (s *frameScanner) inHeaders() bool {
	kind, flags := s.start[3], s.start[4]
	return (kind == headersFrame || kind == continuationFrame) && flags&endHeadersFlag == 0
}
