package grpcx

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
)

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
