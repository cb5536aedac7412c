package grpcx

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"
)

// A grpc.PreparedMsg takes its codec and compressor from a private value in the stream's context. On a
// node's servers, that value names the forced Codec. gRPC has no API to make another value, so this file
// takes one from a client stream that has the wanted options.

// WithProgramCodec returns a context in which a grpc.PreparedMsg is encoded like a [ProgramMessage] message.
// The subtype must come from [Subtype], and the compressor must be registered or empty.
func WithProgramCodec(ctx context.Context, subtype, compressor string) context.Context {
	return &programContext{ctx, format{subtype, compressor}}
}

type programContext struct {
	context.Context
	format format
}

func (c *programContext) Value(key any) any {
	if key == encoderKey {
		return c.format.encoder()
	}
	return c.Context.Value(key)
}

// Uncompressed prepares m so that even a stream with a compressor sends it uncompressed. gRPC has no
// other way to turn compression off for one message.
func Uncompressed(m CustomMessage) (*grpc.PreparedMsg, error) {
	prepared := new(grpc.PreparedMsg)
	err := prepared.Encode(plainStream(), m)
	return prepared, err
}

var plainStream = sync.OnceValue(func() *unstartedStream { return newUnstartedStream(grpc.ForceCodecV2(Codec{})) })

// A format is the content subtype and compressor of a call.
type format struct{ subtype, compressor string }

// encoders caches gRPC's private value for each format. Only registered names occur, so peers cannot grow it.
var encoders sync.Map

// encoder returns gRPC's private context value that selects the format's codec and compressor.
func (f format) encoder() any {
	encoder, ok := encoders.Load(f)
	if !ok {
		s := newUnstartedStream(grpc.ForceCodecV2(programCodec{subtype: f.subtype}), grpc.UseCompressor(f.compressor))
		encoder, _ = encoders.LoadOrStore(f, s.ctx.Value(encoderKey))
	}
	return encoder
}

// programCodec encodes every message as a ProgramMessage message.
type programCodec struct {
	Codec
	subtype string
}

func (c programCodec) Marshal(v any) (mem.BufferSlice, error) {
	return ProgramMessage{v, c.subtype}.Encode()
}

// encoderKey is the context key that a grpc.PreparedMsg looks up.
var encoderKey = func() any {
	ctx := &keyRecorder{Context: context.Background()}
	_ = new(grpc.PreparedMsg).Encode(&unstartedStream{ctx: ctx}, nil) // fails, because there is no value
	return ctx.key
}()

// A keyRecorder is a context that has no values, and records the last key that was looked up.
type keyRecorder struct {
	context.Context
	key any
}

func (r *keyRecorder) Value(key any) any {
	r.key = key
	return nil
}

// An unstartedStream has only a context, which it captures as the stats handler of a call.
type unstartedStream struct {
	grpc.ClientStream
	ctx context.Context
}

// newUnstartedStream returns a stream whose context is that of a call with the given options. It makes no connection.
func newUnstartedStream(options ...grpc.CallOption) *unstartedStream {
	s := &unstartedStream{ctx: context.Background()}
	conn, _ := grpc.NewClient("passthrough:///", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(s))
	defer conn.Close()
	_, _ = conn.NewStream(s.ctx, &grpc.StreamDesc{}, "/", options...) // fails, because there is no address
	return s
}

func (s *unstartedStream) Context() context.Context { return s.ctx }

func (s *unstartedStream) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	s.ctx = ctx
	return ctx
}

func (*unstartedStream) HandleRPC(context.Context, stats.RPCStats) {}

func (*unstartedStream) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return ctx
}

func (*unstartedStream) HandleConn(context.Context, stats.ConnStats) {}
