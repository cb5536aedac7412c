// Hello is the gRPC server and client used in docs/tutorial.md. It does not import g2g: it speaks
// plaintext gRPC to a local address, and the sidecar carries the calls between machines.
//
// Usage:
//
//	hello serve ADDRESS NAME
//	hello call ADDRESS
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 3 && args[0] == "serve":
		return serve(args[1], args[2])
	case len(args) == 2 && args[0] == "call":
		return call(args[1])
	}
	return errors.New("usage: hello serve ADDRESS NAME | hello call ADDRESS")
}

// serve answers every call with a greeting from name. A real service would use generated code
// instead of writing its own ServiceDesc.
func serve(address, name string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	greet := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		return wrapperspb.String("hello from " + name), decode(&emptypb.Empty{})
	}
	server := grpc.NewServer()
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "tutorial.Greeter",
		Methods:     []grpc.MethodDesc{{MethodName: "Greet", Handler: greet}},
	}, nil)
	return server.Serve(listener)
}

// call makes one call and prints the reply. It waits for the local port to open, but does not
// retry a failed call.
func call(address string) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var reply wrapperspb.StringValue
	if err := conn.Invoke(ctx, "/tutorial.Greeter/Greet", &emptypb.Empty{}, &reply, grpc.WaitForReady(true)); err != nil {
		return err
	}
	fmt.Println(reply.GetValue())
	return nil
}
