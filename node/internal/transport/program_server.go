package transport

import (
	"context"
	"fmt"
	"io"
	"reflect"

	"google.golang.org/grpc"
)

// adopt returns the services of server. gRPC has no API for that, so adopt reads private fields. It
// first tests them on a probe, so that a change in gRPC is an error and never skips an interceptor.
func adopt(server *grpc.Server) (list []service, err error) {
	intercepted := false
	defer func() {
		if recover() != nil || !intercepted {
			list, err = nil, fmt.Errorf("Options.GRPCServer does not support grpc-go %s; upgrade g2g or use Options.Services", grpc.Version)
		}
	}()
	// The probe's only method records whether the server's interceptor reaches it.
	handle := func(_ any, _ context.Context, _ func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		intercepted = interceptor != nil
		return nil, io.EOF
	}
	probe := stoppedServer(nil)
	probe.RegisterService(&grpc.ServiceDesc{Methods: []grpc.MethodDesc{{Handler: handle}}}, nil)
	_ = servicesOf(probe)[0].desc.Streams[0].Handler(nil, streamWith{ctx: context.Background()})
	return servicesOf(server), nil
}

// servicesOf reads the registered services from the private fields of server. It panics if those fields have other
// names or types than expected.
func servicesOf(server *grpc.Server) (list []service) {
	for name, info := range reflect.ValueOf(server).Elem().FieldByName("services").Seq2() {
		field := func(name string) any {
			f := info.Elem().FieldByName(name)
			// Reflection refuses to return an unexported field, so read it through its address.
			return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem().Interface()
		}
		s := service{desc: grpc.ServiceDesc{ServiceName: name.String()}, impl: field("serviceImpl"), adopted: true}
		for _, stream := range field("streams").(map[string]*grpc.StreamDesc) {
			s.desc.Streams = append(s.desc.Streams, *stream)
		}
		list = append(list, s)
	}
	return list
}

// stoppedServer returns a server that accepts registrations, but can never serve a listener.
func stoppedServer(unary []grpc.UnaryServerInterceptor) *grpc.Server {
	server := grpc.NewServer(grpc.UnaryInterceptor(chainUnary(unary)))
	server.Stop()
	return server
}
