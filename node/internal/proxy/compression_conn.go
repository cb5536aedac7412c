package proxy

import (
	"bufio"
	"bytes"
	"net"

	"golang.org/x/net/http2"
)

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
