package proxy

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"slices"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A rule for one gRPC service decompresses each message to check its size, so it supports only gzip. A rule for an
// application has no size to check, and passes compressed messages on as they arrived, whatever their algorithm.
//
// An application's rule sets no size limit because its client and its backend have their own. Rules per service
// keep proxy.max_message, because their backends may rely on it.

const (
	encodingKey       = "grpc-encoding"
	acceptEncodingKey = "grpc-accept-encoding"

	// opaqueEncodingKey replaces encodingKey in the requests to an application until they reach the backend, because a gRPC
	// server refuses an encoding for which it has no decompressor.
	opaqueEncodingKey = reservedPrefix + "encoding"
)

// compressionFor returns the caller's encoding if every provider accepts it, and "" otherwise. The encoding must be
// chosen before the balancer picks a provider, and the balancer may also pick an unhealthy one.
func compressionFor(ctx context.Context, up *upstream.Upstream) string {
	if inflight.Compression(ctx) == "gzip" && up.Providers().AllHave(view.OfferGzip) {
		return "gzip"
	}
	return ""
}

// encodings holds what the request headers of a call to an application say about compression.
type encodings struct {
	request  string   // empty if the requests are not compressed
	accepted []string // for the responses
}

// encodingsOf reads the encodings of an inbound call, whose headers are md.
func encodingsOf(ctx context.Context, md metadata.MD) encodings {
	e := encodings{request: inflight.Compression(ctx)} // a Go program's client uses the standard header
	for _, name := range md[opaqueEncodingKey] {
		e.request = name
	}
	for _, list := range md[acceptEncodingKey] {
		for name := range strings.SplitSeq(list, ",") {
			e.accepted = append(e.accepted, strings.TrimSpace(name))
		}
	}
	return e
}

// addTo adds the encodings to the headers of the outbound call.
func (e encodings) addTo(md metadata.MD) {
	if e.request != "" {
		md[opaqueEncodingKey] = []string{e.request}
	}
	// gRPC lists the algorithms that this process has, so only others need a second header.
	if slices.ContainsFunc(e.accepted, lacksDecompressor) {
		md[acceptEncodingKey] = []string{strings.Join(e.accepted, ",")}
	}
}

// canPass reports whether responses with the given encoding go to the caller as they are. They do not if the server has
// chosen an algorithm that only this node has offered.
func (e encodings) canPass(response string) bool {
	return response == e.request || slices.Contains(e.accepted, response) || encoding.GetCompressor(response) == nil
}

// A backendEncoding announces the encoding of a call's requests to a backend, and leaves the messages alone. It has the
// form of credentials because gRPC drops encodingKey from ordinary metadata.
type backendEncoding string

// GetRequestMetadata returns the header.
func (e backendEncoding) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{encodingKey: string(e)}, nil
}

// RequireTransportSecurity returns false, because the header is no secret.
func (backendEncoding) RequireTransportSecurity() bool { return false }

// announceEncoding sets the encoding in the response headers of the inbound call of ctx, and reports whether it could.
// Unlike grpc.SetSendCompressor, it accepts an algorithm that this process lacks, and the empty name for none.
func announceEncoding(ctx context.Context, name string) bool {
	s, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ SetSendCompress(string) error })
	return ok && s.SetSendCompress(name) == nil
}

// An encodingConn is a client's connection to an application's forward. It renames encodingKey in each request to
// opaqueEncodingKey, because the port's gRPC server would refuse an unknown algorithm before any handler runs. Only header
// blocks go through the filter; all other frames are read as they are.
type encodingConn struct {
	net.Conn
	in        *bufio.Reader
	headers   *filter
	rewritten bytes.Buffer // the filter's output that has yet to be read
	verbatim  int          // bytes of in that precede the next frame header
	inBlock   bool         // the filter holds the start of a header block
}

func newEncodingConn(conn net.Conn) *encodingConn {
	c := &encodingConn{Conn: conn, in: bufio.NewReaderSize(conn, frameHead+maxFrame), verbatim: len(http2.ClientPreface)}
	c.headers = newFilter(func(data net.Buffers) error {
		_, err := data.WriteTo(&c.rewritten)
		return err
	})
	c.headers.rewrite = func(b block) error {
		for i := range b.fields {
			if b.fields[i].Name == encodingKey {
				b.fields[i].Name = opaqueEncodingKey
			}
		}
		return c.headers.emit(b)
	}
	return c
}

// Read returns the client's next bytes, from one frame at most.
func (c *encodingConn) Read(b []byte) (int, error) {
	for c.verbatim == 0 && c.rewritten.Len() == 0 {
		if err := c.nextFrame(); err != nil {
			return 0, err
		}
	}
	if c.rewritten.Len() > 0 {
		return c.rewritten.Read(b)
	}
	n, err := c.in.Read(b[:min(len(b), c.verbatim)])
	c.verbatim -= n
	return n, err
}

// nextFrame passes the next frame to the filter if it is part of a header block, and otherwise notes its size.
func (c *encodingConn) nextFrame() error {
	head, err := c.in.Peek(frameHead)
	if err != nil {
		return err
	}
	size := frameHead + payloadSize(head)
	kind := http2.FrameType(head[3])
	isHeaderFrame := kind == http2.FrameHeaders || kind == http2.FrameContinuation
	if !isHeaderFrame || size > frameHead+maxFrame {
		// gRPC has not seen the start of the block, so it cannot know that this frame interrupts it (RFC 9113, section 6.10).
		if c.inBlock {
			return errFrames
		}
		c.verbatim = size // gRPC rejects an oversized frame itself
		return nil
	}

	c.inBlock = !http2.Flags(head[4]).Has(http2.FlagHeadersEndHeaders) // CONTINUATION has the same flag
	whole, err := c.in.Peek(size)
	if err != nil {
		return err
	}
	err = c.headers.pass(net.Buffers{whole})
	_, _ = c.in.Discard(size) // cannot fail after Peek
	return err
}
