package proxy

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // what Codec falls back to
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"
)

// A frame is one encoded message.
type frame struct{ data mem.BufferSlice }

// free releases the frame's buffers, which must not be used afterward.
func (f *frame) free() {
	f.data.Free()
	f.data = nil
}

// Codec returns a codec that passes frames through unchanged and encodes everything else as
// protobuf. A server with routes must use it for all services, because gRPC has one codec per
// server.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2("proto")} }

type codec struct{ other encoding.CodecV2 }

// Name returns "", so that calls use gRPC's default content type.
func (codec) Name() string { return "" }

// Marshal returns a new reference to a frame's bytes, which gRPC frees after sending them.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if f, ok := v.(*frame); ok {
		f.data.Ref()
		return f.data, nil
	}
	return c.other.Marshal(v)
}

// Unmarshal takes a reference to the bytes for a frame, because gRPC frees its own.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if f, ok := v.(*frame); ok {
		data.Ref()
		f.data = data
		return nil
	}
	return c.other.Unmarshal(data, v)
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
