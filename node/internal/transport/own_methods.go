package transport

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// bounded wraps one of g2g's own services to limit its messages to MaxMessage (maxQuery for Query
// requests), even on a server whose application services need larger ones.
//
// gRPC has one limit per server and does not expose a message's size to handlers. An interceptor
// sees a message only after decoding, which can take twenty times its size in memory. So each
// message is first decoded as unknown fields, which only copies its bytes, and is fully decoded
// only if it is small enough. A member can still make the node buffer the server's limit once per
// call, as it can through the application's services.
func bounded(desc grpc.ServiceDesc, r *Registry) *grpc.ServiceDesc {
	desc.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		desc.Methods[i].Handler = func(impl any, ctx context.Context, decode func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			leave, err := r.enterOwn(ctx)
			if err != nil {
				return nil, err
			}
			defer leave()

			reply, err := m.Handler(impl, ctx, func(v any) error { return decodeBounded(decode, v, MaxMessage) }, wrap)
			if err != nil {
				return nil, err
			}
			if m, ok := reply.(proto.Message); ok && proto.Size(m) > MaxMessage {
				return nil, status.Errorf(codes.ResourceExhausted, "trying to send message larger than max (%d vs. %d)", proto.Size(m), MaxMessage)
			}
			r.queued(ctx, reply)
			return reply, nil
		}
	}

	desc.Streams = slices.Clone(desc.Streams)
	for i, m := range desc.Streams {
		name := "/" + desc.ServiceName + "/" + m.StreamName
		recvLimit := MaxMessage
		if name == gossippb.Gossip_Query_FullMethodName {
			recvLimit = maxQuery
		}
		desc.Streams[i].Handler = func(impl any, s grpc.ServerStream) error {
			leave, err := r.enterOwn(s.Context())
			if err != nil {
				return err
			}
			if name == gossippb.Gossip_Follow_FullMethodName {
				leave = sync.OnceFunc(leave)
				s = restingStream{s, leave}
			}
			defer leave()
			return m.Handler(impl, boundedStream{s, recvLimit})
		}
	}

	return &desc
}

// A restingStream stops counting as a call in flight once its request has arrived. A stream of heartbeats would otherwise
// make an idle node seem busy. The state machine keeps only one of them open.
type restingStream struct {
	grpc.ServerStream
	leave func()
}

func (s restingStream) RecvMsg(m any) error {
	defer s.leave()
	return s.ServerStream.RecvMsg(m)
}

// decodeBounded receives one message with decode and unmarshals it into v, unless it is larger than limit bytes.
func decodeBounded(decode func(any) error, v any, limit int) error {
	// Empty has no fields, so the whole message is kept as unknown fields without being parsed.
	var undecoded emptypb.Empty
	if err := decode(&undecoded); err != nil {
		return err
	}
	m, ok := v.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal, "%T is not a protobuf message", v)
	}
	encoded := undecoded.ProtoReflect().GetUnknown()
	if len(encoded) > limit {
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", len(encoded), limit)
	}
	if err := proto.Unmarshal(encoded, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// refuseCompression returns an error for a compressed call of one of g2g's own methods, whose size
// limits assume that a message is no larger than what was received.
func refuseCompression(ctx context.Context) error {
	if encoding := inflight.Compression(ctx); encoding != "" {
		return status.Errorf(codes.Unimplemented, "g2g's own methods do not accept %.20q compression", encoding)
	}
	return nil
}

// enterOwn admits a call of one of g2g's own methods before its message is read, and returns a function to call when
// the call ends. It limits these calls to maxOwnCalls per connection, because a server of applications allows far more
// streams.
func (r *Registry) enterOwn(ctx context.Context) (leave func(), err error) {
	if err := refuseCompression(ctx); err != nil {
		return nil, err
	}
	c, err := r.find(ctx)
	// Without c.load, the server has no applications, and its own stream limit is low enough.
	if err != nil || c.load == nil {
		return func() {}, nil //nolint:nilerr // the authorizer reports it
	}
	if c.ownCalls.Add(1) > maxOwnCalls {
		c.ownCalls.Add(-1)
		return nil, status.Errorf(codes.ResourceExhausted, "too many concurrent calls (maximum %d)", maxOwnCalls)
	}
	c.load.Enter()
	return func() {
		c.ownCalls.Add(-1)
		c.load.Leave()
	}, nil
}

// queued counts a reply toward the memory of the call's connection.
func (r *Registry) queued(ctx context.Context, reply any) {
	if c, err := r.find(ctx); err == nil && c.load != nil {
		c.load.Queued(int(sizeOf(reply))) //nolint:gosec // at most MaxMessage
	}
}
