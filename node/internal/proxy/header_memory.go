package proxy

import (
	"golang.org/x/net/http2"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	// costPerKey is about what a key of a call's metadata takes beyond its text, in the maps of two streams and a passthrough.
	costPerKey = 256

	// ordinaryMetadata is the memory that the headers of a call may take without a claim. It is enough for 8 KiB in 32 keys.
	ordinaryMetadata = 8<<10 + 32*costPerKey

	// ordinaryBlock is the size up to which an HTTP/2 header block needs no claim. A connection has only one in progress.
	ordinaryBlock = 32 << 10

	// costPerBlockByte is about how often a byte of a header block is in memory while the block is decoded and passed on.
	costPerBlockByte = 5
)

// A metadataClaim claims the memory for the headers of a gRPC call, which gRPC keeps until the call ends.
type metadataClaim struct {
	call  *inflight.Call
	claim *inflight.HeaderClaim // nil while the headers are ordinary
	size  int
}

// add claims the memory for the headers of one direction, as far as they exceed the ordinary size.
func (c *metadataClaim) add(headers metadata.MD) error {
	excess := sizeOf(headers) + costPerKey*len(headers) - ordinaryMetadata
	if excess <= 0 {
		return nil
	}

	if c.claim == nil {
		c.claim = c.call.NewHeaderClaim()
	}
	c.size += excess
	return c.claim.Resize(c.size)
}

func (c *metadataClaim) release() {
	if c.claim != nil {
		c.claim.Release()
	}
}

// A blockMeter claims the memory for the header blocks that a client sends to a gRPC server, before the server decodes them.
// The claim never shrinks, because the decoder keeps its largest buffer for as long as the connection lasts.
type blockMeter struct {
	claim   *inflight.HeaderClaim
	scanner grpcx.FrameScanner
	current int // bytes of the block in progress
	largest int
}

// received takes the client's next bytes. After an error, the server must not get them.
func (m *blockMeter) received(b []byte) error {
	m.scanner.Scan(b, func(h http2.FrameHeader) {
		switch h.Type {
		case http2.FrameHeaders:
			m.current = int(h.Length)
		case http2.FrameContinuation:
			m.current += int(h.Length)
		default:
		}
		m.largest = max(m.largest, m.current)
	})

	if m.largest <= ordinaryBlock {
		return nil
	}
	return m.claim.Resize(costPerBlockByte * m.largest)
}
