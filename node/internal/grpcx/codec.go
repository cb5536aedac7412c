package grpcx

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"
)

// The program that embeds a node may have replaced gRPC's "proto" codec with one that handles only its own types, so g2g's
// messages must never reach it.

// A CustomMessage message encodes itself. gRPC frees the result of Encode and the argument of Decode.
type CustomMessage interface {
	Encode() (mem.BufferSlice, error)
	Decode(mem.BufferSlice) error
}

// Codec encodes protobuf and [CustomMessage] messages, and leaves other types to the registered "proto" codec.
// Every server and every call of g2g's own must force it.
type Codec struct{}

// Name returns "", so that calls use gRPC's default content type.
func (Codec) Name() string { return "" }

// Marshal encodes v.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case CustomMessage:
		return v.Encode()
	case proto.Message:
		b, err := proto.Marshal(v)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	return ProgramMessage{Message: v}.Encode()
}

// Unmarshal decodes data into v.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch v := v.(type) {
	case CustomMessage:
		return v.Decode(data)
	case proto.Message:
		b := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer b.Free()
		return proto.Unmarshal(b.ReadOnlyData(), v)
	}
	return ProgramMessage{Message: v}.Decode(data)
}

// ProgramMessage is a program's message. It uses the codec that an ordinary gRPC server would choose.
type ProgramMessage struct {
	Message any
	Subtype string // see [Subtype]
}

// registered returns the codec that is registered for the subtype, or for "proto" if the subtype is empty. The codec
// implements one of gRPC's two interfaces, and the other result is nil.
func (p ProgramMessage) registered() (encoding.Codec, encoding.CodecV2) {
	name := cmp.Or(p.Subtype, "proto")
	return encoding.GetCodec(name), encoding.GetCodecV2(name)
}

// Encode implements CustomMessage.
func (p ProgramMessage) Encode() (mem.BufferSlice, error) {
	v1, v2 := p.registered()
	if v1 == nil {
		return v2.Marshal(p.Message)
	}
	b, err := v1.Marshal(p.Message)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

// Decode implements CustomMessage.
func (p ProgramMessage) Decode(data mem.BufferSlice) error {
	v1, v2 := p.registered()
	if v1 == nil {
		return v2.Unmarshal(data, p.Message)
	}
	return v1.Unmarshal(data.Materialize(), p.Message)
}

// Subtype returns the content subtype of an incoming call if it selects a registered codec other than
// "proto", and otherwise "".
func Subtype(ctx context.Context) string {
	var subtype string
	for _, contentType := range metadata.ValueFromIncomingContext(ctx, "content-type") { // gRPC uses the last
		subtype = strings.TrimLeft(strings.TrimPrefix(contentType, "application/grpc"), "+;")
	}
	if subtype == "proto" {
		return ""
	}
	if encoding.GetCodec(subtype) == nil && encoding.GetCodecV2(subtype) == nil {
		return ""
	}
	return subtype
}

// BySubtype returns a copy of one of g2g's own services in which a call with a [Subtype], such as
// "json", uses the codec that it asks for. Other calls keep the server's [Codec].
func BySubtype(desc grpc.ServiceDesc) *grpc.ServiceDesc {
	desc.Methods, desc.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	for i, method := range desc.Methods {
		desc.Methods[i].Handler = func(impl any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			subtype := Subtype(ctx)
			reply, err := method.Handler(impl, ctx, func(m any) error { return decode(withSubtype(m, subtype)) }, intercept)
			return withSubtype(reply, subtype), err
		}
	}
	for i, method := range desc.Streams {
		desc.Streams[i].Handler = func(impl any, s grpc.ServerStream) error {
			return method.Handler(impl, subtypeStream{s, Subtype(s.Context())})
		}
	}
	return &desc
}

// withSubtype wraps a message so that it uses the codec of a subtype, unless the subtype is empty or the message encodes itself.
func withSubtype(m any, subtype string) any {
	if _, custom := m.(CustomMessage); custom || subtype == "" {
		return m
	}
	return ProgramMessage{m, subtype}
}

type subtypeStream struct {
	grpc.ServerStream
	subtype string
}

func (s subtypeStream) SendMsg(m any) error { return s.ServerStream.SendMsg(withSubtype(m, s.subtype)) }

func (s subtypeStream) RecvMsg(m any) error { return s.ServerStream.RecvMsg(withSubtype(m, s.subtype)) }

// A grpc.PreparedMsg takes its codec and compressor from a private value in the stream's context. On a
// node's servers, that value names the forced Codec. gRPC has no API to make another value, so this file
// takes one from a client stream that has the wanted options.

// WithProgramCodec returns a context in which a grpc.PreparedMsg is encoded like a [ProgramMessage].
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

// A QueueMark is an empty buffer at the end of a message. gRPC frees it once it has written the message.
type QueueMark struct {
	mem.SliceBuffer
	references atomic.Int32
	freed      chan struct{}
}

// NewQueueMark returns a mark that no message has yet.
func NewQueueMark() *QueueMark { return &QueueMark{freed: make(chan struct{}, 1)} }

// Ref implements mem.Buffer.
func (m *QueueMark) Ref() { m.references.Add(1) }

// Free implements mem.Buffer.
func (m *QueueMark) Free() {
	if m.references.Add(-1) != 0 {
		return
	}
	select {
	case m.freed <- struct{}{}:
	default:
	}
}

// Wait blocks until gRPC has written all messages with the mark, or ctx has ended.
func (m *QueueMark) Wait(ctx context.Context) {
	for m.references.Load() > 0 {
		select {
		case <-m.freed:
		case <-ctx.Done():
			return
		}
	}
}

// SendAndFlush sends a message on a stream of a service from [BySubtype]. It then blocks until gRPC has written
// that message, and so all earlier ones, or the stream has ended.
func SendAndFlush(s grpc.ServerStream, message any) error {
	m := marked{message: withSubtype(message, Subtype(s.Context())), mark: NewQueueMark()}
	if err := s.SendMsg(m); err != nil {
		return err
	}
	m.mark.Wait(s.Context())
	return nil
}

// A marked message is encoded with a QueueMark.
type marked struct {
	message any
	mark    *QueueMark
}

func (m marked) Encode() (mem.BufferSlice, error) {
	data, err := Codec{}.Marshal(m.message)
	m.mark.Ref() // gRPC frees the result
	return append(slices.Clip(data), m.mark), err
}

func (m marked) Decode(data mem.BufferSlice) error { return Codec{}.Unmarshal(data, m.message) }
