package proxy

import (
	"bytes"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// An attacker sends raw HTTP/2 frames to a forward's port, and counts the bytes.
type attacker struct {
	*http2.Framer
	conn net.Conn
	sent atomic.Int64
}

func (a *attacker) Write(b []byte) (int, error) {
	n, err := a.conn.Write(b)
	a.sent.Add(int64(n))
	return n, err
}

// attack connects to a forward's port, and sends the HTTP/2 preface and settings.
func attack(t *testing.T, address string) *attacker {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	a := &attacker{conn: c}
	a.Framer = http2.NewFramer(a, c)
	if _, err := a.Write([]byte(http2.ClientPreface)); err != nil {
		t.Fatal(err)
	}
	if err := a.WriteSettings(); err != nil {
		t.Fatal(err)
	}
	return a
}

// begin sends the headers of a call, followed by the name and value pairs in more.
func (a *attacker) begin(stream uint32, more ...string) error {
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	fields := append([]string{":method", "POST", ":scheme", "http", ":path", "/a.B/Say", ":authority", "x", "content-type", "application/grpc", "te", "trailers"}, more...)
	for i := 0; i < len(fields); i += 2 {
		_ = e.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1], Sensitive: true})
	}
	return a.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true})
}

// refusal reads until the forward refuses the call, and returns how: "reset", "goaway", "closed" or the gRPC status.
func (a *attacker) refusal(t *testing.T) string {
	t.Helper()
	_ = a.conn.SetReadDeadline(time.Now().Add(20 * time.Second))
	for {
		frame, err := a.ReadFrame()
		if err != nil {
			if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
				t.Fatal("the forward did not refuse the call in time")
			}
			return "closed"
		}
		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			return "reset"
		case *http2.GoAwayFrame:
			return "goaway"
		case *http2.HeadersFrame:
			fields, err := hpack.NewDecoder(4096, nil).DecodeFull(frame.HeaderBlockFragment())
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range fields {
				if f.Name == "grpc-status" {
					return "status " + f.Value
				}
			}
		}
	}
}

// Frames that no gRPC library would send cost the sender its stream or connection, and do not affect other clients. Any
// local program can send them, so they must not push the node's memory use past its limits.
func TestForwardUnderAttack(t *testing.T) {
	var calls atomic.Int32
	conn := forwardTo(t, grpcPeer(t, first, &calls, echoAll))
	address := strings.TrimPrefix(conn.Target(), "passthrough:///")
	for name, send := range map[string]func(a *attacker) error{
		"upper case": func(a *attacker) error { return a.begin(1, "G2G-Peer-Id", "forged") },
		"endless header block": func(a *attacker) error {
			// Each group of five bytes is the header field a: b in HPACK. No frame ends the block.
			err := a.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x40, 1, 'a', 1, 'b'}})
			for range 10_000 {
				if err == nil {
					err = a.WriteContinuation(1, false, bytes.Repeat([]byte{0x00, 1, 'a', 1, 'b'}, 3000))
				}
			}
			return err
		},
		"HTTP/1.1": func(a *attacker) error {
			_, err := a.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
			return err
		},
		"a message that claims 4 GiB": func(a *attacker) error {
			// The prefix of a gRPC message is a compression flag and a length of four bytes.
			return errors.Join(a.begin(1), a.WriteData(1, false, []byte{0, 0xff, 0xff, 0xff, 0xff, 'x'}))
		},
		"a compressed message": func(a *attacker) error {
			return errors.Join(a.begin(1, "grpc-encoding", "gzip"), a.WriteData(1, true, []byte{1, 0, 0, 0, 1, 'x'}))
		},
	} {
		a := attack(t, address)
		_ = send(a) // the other end may have closed already
		refusal := a.refusal(t)
		t.Logf("%s: %s after %d bytes", name, refusal, a.sent.Load())
		// Status 0 is OK. The forward may read up to its decoder's limit, and the sockets buffer some more.
		if refusal == "status 0" || a.sent.Load() > 2*decodeHeaders {
			t.Errorf("%s: got %s after %d bytes, want a refusal within %d", name, refusal, a.sent.Load(), 2*decodeHeaders)
		}
		_ = a.conn.Close()
	}
	if n := calls.Load(); n > 2 { // only two cases have valid headers
		t.Errorf("%d calls reached the peer, want at most 2", n)
	}
	if got, _, err := say(conn, "still ", "here"); err != nil || got != "still here" {
		t.Errorf("a normal call afterward: got %q, %v; want \"still here\"", got, err)
	}
}
