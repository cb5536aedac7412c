package transport

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/proto/gossippb"
)

// echo is an application service that returns each message that it receives.
type echo struct {
	before func(context.Context) error // if set, runs before each unary response
	times  int                         // responses per stream message; 0 means 1
}

type echoServer interface {
	echo(ctx context.Context, in *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error)
	stream(s grpc.ServerStream) error
}

func (e *echo) echo(ctx context.Context, in *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	if e.before == nil {
		return in, nil
	}
	return in, e.before(ctx)
}

func (e *echo) stream(s grpc.ServerStream) error {
	for {
		var m wrapperspb.BytesValue
		if err := s.RecvMsg(&m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for range max(1, e.times) {
			if err := s.SendMsg(&m); err != nil {
				return err
			}
		}
	}
}

const echoUnary, echoStream = "/test.Echo/Unary", "/test.Echo/Stream"

// echoDesc describes the echo service under the given name, as generated code would.
func echoDesc(name string) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: name, HandlerType: (*echoServer)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: func(impl any, ctx context.Context, decode func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			var in wrapperspb.BytesValue
			if err := decode(&in); err != nil {
				return nil, err
			}
			return wrap(ctx, &in, &grpc.UnaryServerInfo{Server: impl, FullMethod: "/" + name + "/Unary"}, func(ctx context.Context, in any) (any, error) {
				return impl.(echoServer).echo(ctx, in.(*wrapperspb.BytesValue))
			})
		}}},
		Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true, ClientStreams: true, Handler: func(impl any, s grpc.ServerStream) error {
			return impl.(echoServer).stream(s)
		}}},
	}
}

// serveEcho starts a Gossip server that also offers the echo service. Each change function may edit its configuration.
func (n *testNode) serveEcho(e *echo, change ...func(*ServerConfig)) *testNode {
	n.nw.t.Helper()
	services, err := collectAll(Program{Register: func(r grpc.ServiceRegistrar) { r.RegisterService(echoDesc("test.Echo"), e) }})
	if err != nil {
		n.nw.t.Fatal(err)
	}
	c := ServerConfig{Source: n, Registry: n.registry, Services: services}
	for _, f := range change {
		f(&c)
	}
	openServices(&c)
	server := NewGossipServer(c)
	server.RegisterService(bounded(gossippb.Gossip_ServiceDesc, n.registry), stubGossipServer{})
	n.serve(server)
	return n
}

// channel returns the channel for application calls from n to other.
func (n *testNode) channel(other *testNode) *Channel {
	return n.pool.Channel(other.ID(), []string{other.address}, func(context.Context) []string { return nil })
}

// callEcho makes one unary call with size bytes and checks the size of the response.
func callEcho(conn grpc.ClientConnInterface, size int) error {
	in, out := &wrapperspb.BytesValue{Value: make([]byte, size)}, new(wrapperspb.BytesValue)
	if err := conn.Invoke(context.Background(), echoUnary, in, out); err != nil {
		return err
	}
	if len(out.GetValue()) != size {
		return errors.New("the response has a different size")
	}
	return nil
}

// openEchoStream opens a stream and sends one message of size bytes.
func openEchoStream(ctx context.Context, conn grpc.ClientConnInterface, size int) (grpc.ClientStream, error) {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
	if err != nil {
		return nil, err
	}
	return s, s.SendMsg(&wrapperspb.BytesValue{Value: make([]byte, size)})
}
