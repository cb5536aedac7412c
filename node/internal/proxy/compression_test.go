package proxy

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/net/http2"
)

// A scriptedConn is a connection that can only be read.
type scriptedConn struct {
	net.Conn
	io.Reader
}

func (c scriptedConn) Read(b []byte) (int, error) { return c.Reader.Read(b) }

// interruptedBlocks returns connections on which a frame that is not allowed there follows the start of a header block.
func interruptedBlocks() map[string][]byte {
	all := map[string][]byte{}
	for name, h := range map[string]http2.FrameHeader{
		"DATA":                   {Type: http2.FrameData, StreamID: 1, Length: 5},
		"HEADERS":                {Type: http2.FrameHeaders, StreamID: 3},
		"PRIORITY":               {Type: http2.FramePriority, StreamID: 1, Length: 5},
		"RST_STREAM":             {Type: http2.FrameRSTStream, StreamID: 1, Length: 4},
		"SETTINGS":               {Type: http2.FrameSettings},
		"PING":                   {Type: http2.FramePing, Length: 8},
		"extension":              {Type: 0xfe},
		"foreign CONTINUATION":   {Type: http2.FrameContinuation, StreamID: 3},
		"oversized CONTINUATION": {Type: http2.FrameContinuation, StreamID: 1, Length: maxFrame + 1},
		"oversized DATA":         {Type: http2.FrameData, StreamID: 1, Length: maxFrame + 1},
	} {
		s := newScript()
		_ = s.encoder.WriteField(field(":method", "POST"))
		_ = s.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: s.encoded.Bytes()})
		_ = s.WriteRawFrame(h.Type, 0, h.StreamID, make([]byte, h.Length))
		_ = s.WriteContinuation(1, true, nil)
		all[name] = s.sent.Bytes()
	}
	return all
}

func TestInterruptedHeaderBlockIsAConnectionError(t *testing.T) {
	for name, frames := range interruptedBlocks() {
		sent := http2.ClientPreface + string(frames)
		received, err := io.ReadAll(newEncodingConn(scriptedConn{Reader: strings.NewReader(sent)}))
		if want := http2.ClientPreface + newScript().sent.String(); !errors.Is(err, errFrames) || string(received) != want {
			t.Errorf("%s: read %d bytes and %v, want the %d before the block and errFrames", name, len(received), err, len(want))
		}
		if _, _, err := filterRequests([]byte(sent), len(sent)); !errors.Is(err, errFrames) {
			t.Errorf("%s: the filter of a route returned %v, want errFrames", name, err)
		}
	}
}

// parseValid is like parse, but also stops at an oversized frame, and at a block without valid fields.
func parseValid(data []byte) ([]parsed, error) {
	end := 0
	for end+frameHead <= len(data) && payloadSize(data[end:]) <= maxFrame {
		end += frameHead + payloadSize(data[end:])
	}
	oversized := end+frameHead <= len(data)
	frames, err := parse(data[:min(end, len(data))])

	if i := slices.IndexFunc(frames, func(p parsed) bool { return p.kind == http2.FrameHeaders && p.fields == nil }); i >= 0 {
		return frames[:i], errFrames
	}
	if oversized {
		return frames, http2.ErrFrameTooLarge
	}
	return frames, err
}

// FuzzEncodingConn checks that valid frames arrive as they were sent, apart from the name of one header. Any local
// program can send malformed frames to a grpc-app forward. They must stay invalid, and no later frame may overtake them.
// The port holds at most maxBlock bytes of a header block.
func FuzzEncodingConn(f *testing.F) {
	compressed := request("/a.B/Say", "grpc-encoding=zstd", "other=grpc-encoding")
	f.Add(newScript().call(1, compressed...).call(3, compressed...).sent.Bytes())
	f.Add(newScript().call(1, request("/a.B/Say", "large="+strings.Repeat("~", 2*maxFrame))...).sent.Bytes())
	for _, sent := range interruptedBlocks() {
		f.Add(sent)
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		conn := newEncodingConn(scriptedConn{Reader: iotest.HalfReader(strings.NewReader(http2.ClientPreface + string(sent)))})
		received, readErr := io.ReadAll(conn)
		got, gotErr := parseValid(received[len(http2.ClientPreface):])
		want, wantErr := parseValid(sent)
		if len(sent) > 3*maxFrame+maxFrame/2 {
			return
		}

		truncated := errors.Is(wantErr, io.EOF) || errors.Is(wantErr, io.ErrUnexpectedEOF)
		rejected := readErr != nil || gotErr != nil
		pending := conn.inBlock || conn.in.Buffered() > 0 // the input ends before it can be checked
		if wantErr != nil && !truncated && !rejected && !pending {
			t.Errorf("input with the error %q became valid", wantErr)
		}
		if readErr != nil { // a valid block can exceed maxBlock
			want = want[:min(len(want), len(got))]
		}

		for _, p := range want {
			for i, field := range p.fields {
				if value, ok := strings.CutPrefix(field, encodingKey+"="); ok {
					p.fields[i] = opaqueEncodingKey + "=" + value
				}
			}
		}
		same := func(a, b parsed) bool { return sameFrame(a, b) && slices.Equal(a.fields, b.fields) }
		if !slices.EqualFunc(got, want, same) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// A response is decompressed only if the node can do that and its caller cannot.
func TestResponsesPassUnlessOnlyTheNodeCanReadThem(t *testing.T) {
	for _, c := range []struct {
		caller   encodings
		response string
		want     bool
	}{
		{encodings{}, "", true},
		{encodings{}, "zstd", true},
		{encodings{}, "gzip", false},
		{encodings{request: "zstd", accepted: []string{"zstd"}}, "gzip", false},
		{encodings{request: "gzip"}, "gzip", true},
		{encodings{accepted: []string{"identity", "gzip"}}, "gzip", true},
	} {
		if got := c.caller.canPass(c.response); got != c.want {
			t.Errorf("a response with %q to the caller %+v: passed is %t, want %t", c.response, c.caller, got, c.want)
		}
	}
}
