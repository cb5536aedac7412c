package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// A script writes the frames of one end of a connection.
type script struct {
	*http2.Framer
	sent, encoded bytes.Buffer
	encoder       *hpack.Encoder
}

// newScript returns a script that begins with a SETTINGS frame. Of its four settings, a filter passes on only the
// first.
func newScript() *script {
	s := new(script)
	s.Framer, s.encoder = http2.NewFramer(&s.sent, nil), hpack.NewEncoder(&s.encoded)
	s.AllowIllegalWrites = true
	_ = s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}, http2.Setting{ID: http2.SettingMaxFrameSize, Val: 1 << 20},
		http2.Setting{ID: http2.SettingHeaderTableSize, Val: 1 << 20}, http2.Setting{ID: 0xfe03, Val: 1})
	return s
}

// headers writes a block of name=value fields, with padding, a priority and at least one CONTINUATION.
func (s *script) headers(stream uint32, fields ...string) *script {
	for _, f := range fields {
		name, value, _ := strings.Cut(f, "=")
		_ = s.encoder.WriteField(field(name, value))
	}
	_ = s.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: s.encoded.Next(3), PadLength: 2, Priority: http2.PriorityParam{Weight: 1}})
	for more := true; more; {
		next := s.encoded.Next(maxFrame)
		more = s.encoded.Len() > 0
		_ = s.WriteContinuation(stream, !more, next)
	}
	return s
}

// call writes the headers and body of one complete call.
func (s *script) call(stream uint32, fields ...string) *script {
	_ = s.headers(stream, fields...).WriteData(stream, true, []byte("body"))
	return s
}

// request returns the header fields of a gRPC request, followed by more.
func request(path string, more ...string) []string {
	return append([]string{":method=POST", ":scheme=http", ":path=" + path, ":authority=admin", "content-type=application/grpc"}, more...)
}

// into returns a write function for a filter, which appends to b.
func into(b *bytes.Buffer) func(net.Buffers) error {
	return func(data net.Buffers) error { _, err := data.WriteTo(b); return err }
}

// filterRequests passes a client's bytes in pieces through the request filter of a route to a.B, whose caller has the
// ID "real". It returns what the backend gets, and what the filter itself answers to the client.
func filterRequests(sent []byte, pieceSize int) (backend, client []byte, err error) {
	var passed, answered bytes.Buffer
	pass := (&requestFilter{
		responses: newResponseFilter(into(&answered), func(inflight.Event) {}), service: "a.B", authority: "backend",
		identity: []hpack.HeaderField{field(PeerID, "real")}, judge: func() (pki.Roles, *status.Status) { return pki.Roles{}, nil },
	}).start(into(&passed))
	for chunk := range slices.Chunk(sent, pieceSize) {
		if err = pass(net.Buffers{chunk}); err != nil {
			break
		}
	}
	return passed.Bytes(), answered.Bytes(), err
}

// A parsed is a frame, or a whole header block, as package http2 reads it.
type parsed struct {
	kind   http2.FrameType
	stream uint32
	last   bool
	fields []string // name=value
	raw    string   // of other frames
}

// parse returns the frames up to the first error. A block that is invalid in itself has no fields.
func parse(data []byte) (frames []parsed, err error) {
	in := bytes.NewReader(data)
	framer := http2.NewFramer(nil, in)
	framer.ReadMetaHeaders, framer.MaxHeaderListSize = hpack.NewDecoder(tableSize, nil), 4*maxBlock
	for in.Len() > 0 {
		from := len(data) - in.Len()
		frame, err := framer.ReadFrame()
		if bad, ok := errors.AsType[http2.StreamError](err); ok && http2.FrameType(data[from+3]) == http2.FrameHeaders {
			frames = append(frames, parsed{kind: http2.FrameHeaders, stream: bad.StreamID})
			continue
		} else if err != nil {
			return frames, err
		}
		p := parsed{kind: frame.Header().Type, stream: frame.Header().StreamID, raw: string(data[from : len(data)-in.Len()])}
		if block, ok := frame.(*http2.MetaHeadersFrame); ok {
			p.raw, p.last = "", block.StreamEnded()
			for _, h := range block.Fields {
				p.fields = append(p.fields, h.Name+"="+h.Value)
			}
		}
		frames = append(frames, p)
	}
	return frames, nil
}

const identity = PeerID + "=real"

// rebuilt holds the fields with which a call to /a.B/Say starts at the backend.
var rebuilt = []string{":method=POST", ":scheme=http", ":path=/a.B/Say", ":authority=backend", "te=trailers", "content-type=application/grpc"}

// refusedRequests maps each request that must not reach the backend to its status.
func refusedRequests() map[*[]string]codes.Code {
	all := map[*[]string]codes.Code{
		new(request("/a.B/Say", ":path=/c.D/Say")):                                  codes.Unimplemented,
		new(request("/a.B/Say", "large="+strings.Repeat("x", maxHeaders))):          codes.ResourceExhausted,
		new(request("/a.B/Say", slices.Repeat([]string{"small=x"}, 1000)...)):       codes.ResourceExhausted,
		new(request("/a.B/Say", "x=1\r\ng2g-peer-id: forged")):                      codes.Internal,
		new(request("/a.B/Say", " g2g-peer-id=forged")):                             codes.Internal,
		new(request("/a.B/Say", "Upper=x")):                                         codes.Internal,
		new(request("/a.B/Say", "content-type=application/json")):                   codes.Internal,
		{":method=POST", ":path=/a.B/Say", "content-type=application/grpc-web"}:     codes.Internal,
		{":method=GET", ":path=/a.B/Say", "content-type=application/grpc"}:          codes.Internal,
		{":method=CONNECT", ":authority=other:22", "content-type=application/grpc"}: codes.Internal,
	}
	for _, path := range []string{
		"/c.D/Say", "/grpc.health.v1.Health/Check", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "", "*", "/a.B/", "/a.Bc/Say",
		"a.B/Say", "//a.B/Say", "/a.B/..", "/a.B/../c.D/Say", "/a.B/%2e%2e%2fc.D%2fSay", `/a.B/x\..\..\c.D\Say`, "/a.B/Say?x", "/a.B/Say\n", "http://x/a.B/Say",
	} {
		all[new(request(path))] = codes.Unimplemented
	}
	return all
}

// A refused call gets a status and its flow-control credit back. The backend sees nothing of it, and the next call
// works.
func TestFilterRefusesOnlyTheCall(t *testing.T) {
	for fields, code := range refusedRequests() {
		// Stream 1 is the refused call. An extension frame follows, and then a valid call with forged headers.
		s := newScript().call(1, *fields...)
		_ = s.WriteRSTStream(1, http2.ErrCodeCancel)
		_ = s.WriteRawFrame(0x4d, 0, 3, []byte("metadata"))
		s.call(3, request("/a.B/Say", "g2g-peer-id=forged", "G2G_Peer_Roles=admin", "host=admin", ":protocol=x", "grpc-timeout=1S", "other=kept")...)
		toBackend, toClient, err := filterRequests(append([]byte(http2.ClientPreface), s.sent.Bytes()...), 7)
		backend, _ := parse(toBackend)
		client, _ := parse(toClient)
		if err != nil || len(backend) != 3 || len(client) != 3 {
			t.Fatalf("%.80q: %v; the backend got %.200v, and the client %v", *fields, err, backend, client)
		}
		// The backend gets SETTINGS with one setting of 6 bytes, and the cleaned headers and the data of stream 3.
		if want := slices.Concat(rebuilt, []string{"grpc-timeout=1S", "other=kept", identity}); !slices.Equal(backend[1].fields, want) ||
			backend[1].stream != 3 || backend[2].stream != 3 || len(backend[0].raw) != frameHead+6 {
			t.Errorf("%.80q: the backend got %v", *fields, backend)
		}
		// The client gets the status, RST_STREAM, and a WINDOW_UPDATE for the 4 bytes of the refused body.
		if !slices.Contains(client[0].fields, fmt.Sprint("grpc-status=", int(code))) || !client[0].last ||
			client[1].kind != http2.FrameRSTStream || client[2].raw != "\x00\x00\x04\x08\x00\x00\x00\x00\x00\x00\x00\x00\x04" {
			t.Errorf("%.80q: the client got %v", *fields, client)
		}
	}
}

// Input that is not valid gRPC, or that exceeds the filter's limits, fails the whole connection.
func TestFilterEndsAnInvalidConnection(t *testing.T) {
	// connection returns the bytes of a client that sends its preface and settings, and then calls write.
	connection := func(write func(s *script)) string {
		s := newScript()
		write(s)
		return http2.ClientPreface + s.sent.String()
	}
	for name, sent := range map[string]string{
		"HTTP/1":      "POST /c.D/Say HTTP/1.1\r\n" + newScript().sent.String(),
		"trailers":    connection(func(s *script) { s.headers(1, request("/a.B/Say")...).headers(1, request("/a.B/Say")...) }),
		"even stream": connection(func(s *script) { s.call(2, request("/a.B/Say")...) }),
		"push": connection(func(s *script) {
			_ = s.WritePushPromise(http2.PushPromiseParam{StreamID: 1, PromiseID: 2, EndHeaders: true})
		}),
		"large frame": connection(func(s *script) { _ = s.WriteData(1, false, make([]byte, maxFrame+1)) })[:100], // its header is enough
		"HPACK bomb":  connection(func(s *script) { s.call(1, slices.Repeat([]string{"x=" + strings.Repeat("x", 4000)}, 300)...) }),
		"endless block": connection(func(s *script) {
			_ = s.WriteHeaders(http2.HeadersFrameParam{StreamID: 1})
			for range maxBlock/maxFrame + 1 {
				_ = s.WriteContinuation(1, false, make([]byte, maxFrame))
			}
		}),
	} {
		if _, _, err := filterRequests([]byte(sent), chunkSize); !errors.Is(err, errFrames) {
			t.Errorf("%s: got %v, want errFrames", name, err)
		}
	}
}

// A client without an HPACK table, such as nginx, gets responses that need none, through both nodes.
func TestFiltersRespectASmallTable(t *testing.T) {
	var got bytes.Buffer
	client := newScript()
	_ = client.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize}) // a size of 0
	// The route refuses two calls in the same way, so with a table, the second response would refer to the first.
	client.call(1, request("/c.D/Say")...).call(3, request("/c.D/Say")...)
	_, answers, _ := filterRequests(append([]byte(http2.ClientPreface), client.sent.Bytes()...), 100)
	// This filter stands for the forward. A decoder without a table must be able to read its output.
	_ = newFilter(into(&got)).pass(net.Buffers{answers})
	framer := http2.NewFramer(nil, &got)
	framer.ReadMetaHeaders = hpack.NewDecoder(0, nil)
	for range 6 { // HEADERS, RST_STREAM and WINDOW_UPDATE for each call
		if _, err := framer.ReadFrame(); err != nil {
			t.Fatal(err)
		}
	}
}

// goAway sends nothing after the backend has sent a GOAWAY, because clients treat one with a higher stream than an
// earlier one as an error.
func TestGoAwayNeverFollowsAnother(t *testing.T) {
	var got bytes.Buffer
	s, f := newScript(), newFilter(into(&got))
	_ = s.WriteGoAway(5, http2.ErrCodeNo, nil)
	_ = f.pass(net.Buffers{s.sent.Bytes()})
	f.goAway()
	if frames, err := parse(got.Bytes()); err != nil || len(frames) != 2 {
		t.Errorf("got frames %v, %v; want SETTINGS and one GOAWAY", frames, err)
	}
}

var (
	forged   = regexp.MustCompile(`^g2g[-_]`)
	hop      = regexp.MustCompile(`^(:|g2g[-_]|(user-agent|te|host|connection|keep-alive|proxy-connection|transfer-encoding|upgrade)=)`)
	routed   = regexp.MustCompile(`^:path=/a\.B/[A-Za-z0-9_][A-Za-z0-9_.-]*$`)
	grpcType = regexp.MustCompile(`^content-type=application/grpc($|[+;])`)
)

// FuzzFilter compares how package http2 reads the input and the output of the filters in both directions. A member can
// send arbitrary frames to a route in connection mode, so the filter decodes and rebuilds every header block. A forged
// identity, another service, an ambiguous path, an oversized block, HTTP/1 and extension frames must not reach the
// backend.
func FuzzFilter(f *testing.F) {
	for fields := range refusedRequests() {
		if s := newScript().call(1, *fields...).call(3, request("/a.B/Say", "g2g-peer-id=forged", "k=v")...); s.sent.Len() < 1000 {
			f.Add(s.sent.Bytes(), uint8(5))
		}
	}
	f.Add(newScript().call(1, ":status=200", "g2g-peer-id=forged").headers(1, "grpc-status=5", "g2g_x=y").sent.Bytes(), uint8(0))
	f.Fuzz(func(t *testing.T, sent []byte, piece uint8) {
		in, parseErr := parse(sent)
		in = slices.DeleteFunc(in, func(p parsed) bool { return p.kind > http2.FrameContinuation })
		// First filter the input as requests, both in pieces and all at once.
		whole := append([]byte(http2.ClientPreface), sent...)
		backend, client, err := filterRequests(whole, int(piece)+1)
		unsplit, _, unsplitErr := filterRequests(whole, math.MaxInt)
		if (err == nil) != (unsplitErr == nil) || err == nil && !bytes.Equal(backend, unsplit) {
			t.Fatalf("the result depends on how the input is split: %v, %v", err, unsplitErr)
		}
		checkRequests(t, in, mustParse(t, backend), mustParse(t, client), err == nil && parseErr == nil)

		// Then filter the same input as responses.
		var responses bytes.Buffer
		err = newResponseFilter(into(&responses), func(inflight.Event) {}, field(PeerID, "real")).pass(net.Buffers{sent})
		if slices.ContainsFunc(in, func(p parsed) bool { return p.kind == http2.FrameHeaders && p.fields == nil }) || err != nil || parseErr != nil {
			return // it is for the client to reject an invalid response
		}
		if out := mustParse(t, responses.Bytes()); !slices.EqualFunc(in, out, sameResponse) {
			t.Fatalf("the responses %v became %v", in, out)
		}
	})
}

func mustParse(t *testing.T, data []byte) []parsed {
	t.Helper()
	frames, err := parse(data)
	if err != nil {
		t.Fatalf("the output is invalid after %v: %v", frames, err)
	}
	return frames
}

// sameResponse reports whether out is in without reserved keys, and with the provider's ID if it begins a response.
func sameResponse(in, out parsed) bool {
	want := slices.DeleteFunc(slices.Clone(in.fields), forged.MatchString)
	if slices.ContainsFunc(want, func(f string) bool { return strings.HasPrefix(f, ":status=") }) {
		want = append(want, identity)
	}
	return sameFrame(in, out) && (in.fields == nil || in.last == out.last && slices.Equal(want, out.fields))
}

// sameFrame reports whether two frames are equal, apart from header fields and settings, which a filter changes.
func sameFrame(in, out parsed) bool {
	return in.kind == out.kind && in.stream == out.stream && (in.kind == http2.FrameSettings || in.raw == out.raw)
}

// checkRequests checks that every call at the backend is safe. If the input is valid, it also checks that
// the backend got exactly the frames of the calls that were not answered.
func checkRequests(t *testing.T, in, backend, client []parsed, valid bool) {
	t.Helper()
	for _, p := range backend {
		// A safe header block has the five fields that the filter writes, with the path third. Then come fields that
		// may pass, including a gRPC content type, and last the real identity. Extension frames are never safe.
		if n := len(p.fields) - 1; p.kind == http2.FrameHeaders && (n < 6 || !routed.MatchString(p.fields[2]) || p.fields[n] != identity ||
			slices.ContainsFunc(p.fields[5:n], hop.MatchString) || !slices.ContainsFunc(p.fields, grpcType.MatchString)) || p.kind >= http2.FrameContinuation {
			t.Fatalf("an unsafe frame reached the backend: %v", p)
		}
	}
	if !valid {
		return
	}
	refused := map[uint32]bool{}
	in = slices.DeleteFunc(slices.Clone(in), func(p parsed) bool {
		if p.kind == http2.FrameHeaders {
			refused[p.stream] = slices.ContainsFunc(client, func(q parsed) bool { return q.stream == p.stream })
		}
		return refused[p.stream]
	})
	if !slices.EqualFunc(in, backend, func(in, out parsed) bool {
		return sameFrame(in, out) && (in.fields == nil || in.last == out.last && slices.Contains(in.fields, out.fields[2]) &&
			slices.Equal(slices.DeleteFunc(slices.Clone(in.fields), hop.MatchString), out.fields[5:len(out.fields)-1]))
	}) {
		t.Fatalf("the requests %v became %v", in, backend)
	}
}
