package transport

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
)

// A handler that calls another service may pass that call's trailers on. If they said that the call was unsent, its own
// caller would run it again elsewhere. inflight.MarkHandled prevents that, but released nodes ignore its mark.
// The calls that a handler makes therefore do not show it the trailer in the first place.

// madeByHandler reports whether the application makes the call of ctx while it serves another.
func madeByHandler(ctx context.Context) bool {
	return attempt.FromContext(ctx) == nil && grpc.ServerTransportStreamFromContext(ctx) != nil // a forward has an attempt
}

// hideUnsent deletes the trailer inflight.Unsent from what the options of a finished call have collected.
func hideUnsent(opts []grpc.CallOption) {
	for _, o := range opts {
		if collected, ok := o.(grpc.TrailerCallOption); ok {
			delete(*collected.TrailerAddr, inflight.Unsent)
		}
	}
}

func hideUnsentUnary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, cc, opts...)
	if err != nil && madeByHandler(ctx) {
		hideUnsent(opts)
	}
	return err
}

func hideUnsentStream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, cc, method, opts...)
	if err != nil || !madeByHandler(ctx) {
		return stream, err
	}
	return &handlerStream{stream, opts}, nil
}

// A handlerStream is a stream that a handler has opened.
type handlerStream struct {
	grpc.ClientStream
	opts []grpc.CallOption
}

// Unwrap lets package flowctl resize the stream's window.
func (s *handlerStream) Unwrap() grpc.ClientStream { return s.ClientStream }

func (s *handlerStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err != nil {
		hideUnsent(s.opts)
	}
	return err
}

func (s *handlerStream) Trailer() metadata.MD {
	trailer := s.ClientStream.Trailer() // a copy
	delete(trailer, inflight.Unsent)
	return trailer
}
