package grpcx

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/metadata"
)

// A StreamRTT returns the round-trip time of the connection of a stream, given the stream's context.
type StreamRTT func(context.Context) time.Duration

// A path holds what the streams of one server or client have in common.
type path struct {
	budget  *Budget
	limit   int32 // of a window
	rtt     StreamRTT
	support support
}

func (b *Budget) newPath(limit int32, rtt StreamRTT) *path {
	return &path{budget: b, limit: limit, rtt: rtt, support: supported()}
}

// ServerOptions makes the windows of a server's streams follow the budget, up to limit. They must come
// before any other stream interceptor. A nil rtt means that the clients are near.
func (b *Budget) ServerOptions(limit int32, rtt StreamRTT) []grpc.ServerOption {
	return b.newPath(limit, rtt).serverOptions()
}

// DialOptions is like [Budget.ServerOptions] for a client. If a later stream interceptor wraps a stream, its wrapper
// needs the method Unwrap() grpc.ClientStream. Otherwise, that stream keeps its initial window.
func (b *Budget) DialOptions(limit int32, rtt StreamRTT) []grpc.DialOption {
	return b.newPath(limit, rtt).dialOptions()
}

func (p *path) serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.StaticStreamWindowSize(p.budget.Initial(p.limit)),
		grpc.ChainStreamInterceptor(p.serve),
		experimental.BufferPool(buffers),
	}
}

func (p *path) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithStaticStreamWindowSize(p.budget.Initial(p.limit)),
		grpc.WithChainStreamInterceptor(p.call),
		experimental.WithBufferPool(buffers),
	}
}

type readerKey struct{}

// InboundReader returns the reader of the requests of a handler's stream, or nil.
func InboundReader(ctx context.Context) *WindowReader {
	r, _ := ctx.Value(readerKey{}).(*WindowReader)
	return r
}

// OutboundReader returns the reader of the responses of the one call that gets the option.
func OutboundReader() (*WindowReader, grpc.CallOption) {
	o := &readerOption{reader: WindowReader{outbound: true}}
	return &o.reader, o
}

type readerOption struct {
	grpc.EmptyCallOption
	reader WindowReader
}

type serverStream struct {
	grpc.ServerStream
	ctx    context.Context //nolint:containedctx // replaces the stream's
	reader WindowReader
}

func (s *serverStream) Context() context.Context { return s.ctx }

// serve is the stream interceptor of a server. It attaches a WindowReader to the stream, and puts it in the handler's
// context.
func (p *path) serve(server any, in grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	s := &serverStream{ServerStream: in}
	s.ctx = context.WithValue(in.Context(), readerKey{}, &s.reader)
	s.reader.attach(s.ctx, p, serverParser(in))
	return handler(server, s)
}

type clientStream struct {
	grpc.ClientStream
	path      *path
	reader    *WindowReader
	started   bool
	hasHeader atomic.Bool
}

// call is the stream interceptor of a client. It gives the stream the WindowReader from [OutboundReader] if the call has that
// option, and a new one otherwise.
func (p *path) call(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	out, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	for _, option := range options {
		if o, ok := option.(*readerOption); ok {
			return &clientStream{ClientStream: out, path: p, reader: &o.reader}, nil
		}
	}
	return &clientStream{ClientStream: out, path: p, reader: new(WindowReader)}, nil
}

// Header notes that the headers have arrived, so that RecvMsg need not ask for a second copy of them.
func (s *clientStream) Header() (metadata.MD, error) {
	header, err := s.ClientStream.Header()
	if header != nil {
		s.hasHeader.Store(true)
	}
	return header, err
}

// RecvMsg attaches the reader once the headers have arrived. Until then, gRPC may retry on another stream.
func (s *clientStream) RecvMsg(m any) error {
	if !s.started {
		s.started = true
		if s.awaitHeader() {
			s.reader.attach(s.Context(), s.path, clientParser(s.ClientStream))
		}
	}
	return s.ClientStream.RecvMsg(m)
}

// awaitHeader blocks until the headers have arrived. It reports false if the stream ends without them.
func (s *clientStream) awaitHeader() bool {
	if !s.hasHeader.Load() {
		_, _ = s.Header() // RecvMsg reports any error
	}
	return s.hasHeader.Load()
}

// attach inserts r in front of the stream in slot. It does nothing with an unsupported version of gRPC.
func (r *WindowReader) attach(ctx context.Context, p *path, slot *messageReader) {
	r.ctx, r.path = ctx, p
	if slot == nil || *slot == nil || p.support.pieces != nil {
		return
	}
	r.stream = *slot
	*slot = (*hook)(r)
	r.attached.Store(true)
}
