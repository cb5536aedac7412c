package transport

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// checks applies the node's own checks to an application's service. Server interceptors are not
// enough: gRPC passes them to the method's descriptor, which belongs to the application and may
// ignore them, and it runs none for a stream that declares one message each way. The checks
// therefore wrap the descriptor, which receives only the application's interceptors.
type checks struct {
	authorizer *authorizer
	recoverer  recoverer
	traffic    *traffic
	rule       *inflight.Rule           // of the service
	readiness  *inflight.ReadinessProbe // of the service; nil if it is always ready
	ownUnary   grpc.UnaryServerInterceptor
	ownStream  grpc.StreamServerInterceptor
}

// wrap returns a copy of the service's descriptor whose methods run only after the caller is authorized.
// Unary methods become streams with one message each way, so that a panic while encoding the response
// is also recovered.
func (c checks) wrap(s service) *grpc.ServiceDesc {
	prefix := "/" + s.desc.ServiceName + "/"
	desc := &grpc.ServiceDesc{ServiceName: s.desc.ServiceName, HandlerType: (*any)(nil), Streams: slices.Clone(s.desc.Streams)}
	for i, m := range s.desc.Streams {
		info := &grpc.StreamServerInfo{FullMethod: prefix + m.StreamName, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams}
		// An adopted service lists its unary methods as streams, whose handlers run the interceptors themselves.
		unary := s.adopted && !m.ClientStreams && !m.ServerStreams
		handle := m.Handler
		if !unary {
			handle = func(impl any, stream grpc.ServerStream) error { return c.ownStream(impl, stream, info, m.Handler) }
		}
		desc.Streams[i].Handler = c.guard(info.FullMethod, unary, handle)
	}
	for _, m := range s.desc.Methods {
		handle := func(impl any, stream grpc.ServerStream) error {
			reply, err := m.Handler(impl, stream.Context(), stream.RecvMsg, c.ownUnary)
			if err != nil {
				return err
			}
			return stream.SendMsg(reply)
		}
		desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: c.guard(prefix+m.MethodName, true, handle)})
	}
	return desc
}

// guard returns a handler that runs handle if the caller is authorized, the service's rule admits the call,
// and the service is ready.
func (c checks) guard(name string, unary bool, handle grpc.StreamHandler) grpc.StreamHandler {
	return func(impl any, stream grpc.ServerStream) (err error) {
		defer c.recoverer.Catch(name, &err)
		tracked := new(trackedStream)
		if unary {
			tracked.calls = &c.traffic.method(name).answered
			tracked.calls.count.Add(1)
		}

		ctx, err := c.authorizer.authorize(stream.Context(), name)
		if err != nil {
			return err
		}

		caller, _ := MemberFrom(ctx) // authorize has set it
		conn := connectionFrom(ctx).load
		if tracked.call, err = c.rule.BeginMethod(ctx, conn, caller, name, conn.Aborter(ctx)); err != nil {
			// The handler has not run, so the caller may send the call to another provider.
			inflight.MarkUnsent(stream)
			return err
		}

		tracked.call.Audit(ctx)

		// This comes after the rule, so that only an allowed caller can cause a check or learn its result.
		if err := c.readiness.Admit(); err != nil {
			inflight.MarkUnsent(stream)
			return tracked.call.End(err)
		}

		tracked.call.Watch(inflight.Request, grpcx.InboundReader(ctx))

		// Hide the grants header from the application.
		if len(metadata.ValueFromIncomingContext(ctx, inflight.Grants)) > 0 {
			md, _ := metadata.FromIncomingContext(ctx)
			delete(md, inflight.Grants)
			ctx = metadata.NewIncomingContext(ctx, md)
		}

		tracked.subtype = grpcx.Subtype(ctx)
		tracked.ServerStream = stream
		tracked.ctx = grpcx.WithProgramCodec(ctx, tracked.subtype, inflight.Compression(ctx))

		tracked.call.Attribute(inflight.ByBackend, true)
		inflight.MarkHandled(stream)
		err = errPanicked                            // the return below replaces this unless the handler panics
		defer func() { _ = tracked.call.End(err) }() // an aborted call has its status already
		return toStatus(handle(impl, tracked))
	}
}

// errPanicked is what the statistics record for a handler that panics.
var errPanicked = status.Error(codes.Internal, "the handler panicked")

// A trackedStream reports its sends to the tracker, and encodes messages with the program's codec.
type trackedStream struct {
	streamWith
	call    *inflight.Call
	calls   *calls // counts the bytes of a unary call
	subtype string
}

func (s *trackedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(grpcx.ProgramMessage{Message: m, Subtype: s.subtype})
	if err == nil && s.calls != nil {
		s.calls.received.Add(sizeOf(m))
	}
	return err
}

func (s *trackedStream) SendMsg(m any) error {
	size := sizeOf(m)
	if s.calls != nil {
		s.calls.sent.Add(size)
	}
	if _, encoded := m.(*grpc.PreparedMsg); !encoded && m != nil { // gRPC sends nil as an empty message
		m = grpcx.ProgramMessage{Message: m, Subtype: s.subtype}
	}
	return s.call.Respond(s.ServerStream, m, int(size)) //nolint:gosec // a size
}

// chainUnary combines interceptors, with the first outermost. It never returns nil, because a
// descriptor may call the result without checking.
func chainUnary(list []grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	if len(list) == 0 {
		return func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			return handler(ctx, request)
		}
	}
	rest := chainUnary(list[1:])
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return list[0](ctx, request, info, func(ctx context.Context, request any) (any, error) { return rest(ctx, request, info, handler) })
	}
}

// chainStream is like chainUnary for stream interceptors.
func chainStream(list []grpc.StreamServerInterceptor) grpc.StreamServerInterceptor {
	if len(list) == 0 {
		return func(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			return handler(server, s)
		}
	}
	rest := chainStream(list[1:])
	return func(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		return list[0](server, s, info, func(server any, s grpc.ServerStream) error { return rest(server, s, info, handler) })
	}
}
