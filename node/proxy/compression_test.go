package proxy

import (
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

// FuzzEncodingConn checks that valid frames arrive as they were sent, apart from the name of one header. Any local
// program can send malformed frames to a grpc-app forward. The port then closes the connection, and it holds at most
// maxBlock bytes of a header block.
func FuzzEncodingConn(f *testing.F) {
	compressed := request("/a.B/Say", "grpc-encoding=zstd", "other=grpc-encoding")
	f.Add(newScript().call(1, compressed...).call(3, compressed...).sent.Bytes())
	f.Add(newScript().call(1, request("/a.B/Say", "large="+strings.Repeat("~", 2*maxFrame))...).sent.Bytes())
	f.Fuzz(func(t *testing.T, sent []byte) {
		conn := newEncodingConn(scriptedConn{Reader: iotest.HalfReader(strings.NewReader(http2.ClientPreface + string(sent)))})
		received, readErr := io.ReadAll(conn)
		want, err := parse(sent)
		invalidBlock := slices.ContainsFunc(want, func(p parsed) bool { return p.kind == http2.FrameHeaders && p.fields == nil })
		if err != nil || invalidBlock || readErr != nil || len(sent) > 3*maxFrame+maxFrame/2 {
			return // it is for gRPC to reject invalid input
		}
		for _, p := range want {
			for i, field := range p.fields {
				if value, ok := strings.CutPrefix(field, encodingKey+"="); ok {
					p.fields[i] = opaqueEncodingKey + "=" + value
				}
			}
		}
		same := func(a, b parsed) bool { return sameFrame(a, b) && slices.Equal(a.fields, b.fields) }
		if got := mustParse(t, received[len(http2.ClientPreface):]); !slices.EqualFunc(got, want, same) {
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
