package grpcx

import (
	"cmp"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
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
