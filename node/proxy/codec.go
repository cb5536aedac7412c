package proxy

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/codec"
)

// A frame is one encoded message.
type frame struct{ data mem.BufferSlice }

// free releases the frame's buffers, which must not be used afterward.
func (f *frame) free() {
	f.data.Free()
	f.data = nil
}

// Codec returns the codec that passes frames through unchanged.
func Codec() encoding.CodecV2 { return codec.Codec{} }

// Encode returns a new reference to the frame's bytes, which gRPC frees after sending them.
func (f *frame) Encode() (mem.BufferSlice, error) {
	f.data.Ref()
	return f.data, nil
}

// Decode takes a reference to data, because gRPC frees its own.
func (f *frame) Decode(data mem.BufferSlice) error {
	data.Ref()
	f.data = data
	return nil
}

// plainStream returns a stream without compression, which never starts. gRPC cannot turn compression
// off for one message, but it sends a message that was prepared for this stream as it is.
var plainStream = sync.OnceValue(func() *unstarted {
	s := new(unstarted)
	conn, _ := grpc.NewClient("passthrough:///", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(s))
	defer conn.Close()
	_, _ = conn.NewStream(context.Background(), bidiStream, "/", rawCodec) // fails, because there is no address
	return s
})

type unstarted struct {
	grpc.ClientStream
	watch
	ctx context.Context //nolint:containedctx // holds the stream's codec
}

func (s *unstarted) Context() context.Context { return s.ctx }

func (s *unstarted) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	s.ctx = ctx
	return ctx
}
