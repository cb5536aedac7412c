package admin

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// reflectionServices holds both versions of gRPC reflection, whose messages have the same encoding.
var reflectionServices = []string{"grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"}

// A reflector serves the schema of the admin API through gRPC reflection.
type reflector struct{ ring *core.EventRing }

// registerReflection adds reflection to a server. Its streams end when ring is closed.
func registerReflection(server *grpc.Server, ring *core.EventRing) {
	for _, name := range reflectionServices {
		desc := reflectionpb.ServerReflection_ServiceDesc
		desc.ServiceName = name
		server.RegisterService(&desc, reflector{ring})
	}
}

// GetServiceInfo lists only the admin API, whose schema is the only one that is served.
func (reflector) GetServiceInfo() map[string]grpc.ServiceInfo {
	return map[string]grpc.ServiceInfo{adminpb.Admin_ServiceDesc.ServiceName: {}}
}

// ServerReflectionInfo answers requests until the client has no more or the node stops.
func (r reflector) ServerReflectionInfo(stream reflectionpb.ServerReflection_ServerReflectionInfoServer) error {
	// The default registries would also reveal the schemas of a program that embeds the node.
	files := new(protoregistry.Files)
	if err := files.RegisterFile(adminpb.File_adminpb_admin_proto); err != nil {
		return err
	}
	server := reflection.NewServerV1(reflection.ServerOptions{Services: r, DescriptorResolver: files, ExtensionResolver: new(protoregistry.Types)})

	// A client such as grpcurl keeps the stream open for as long as it runs, which must not delay the node's stop.
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	go func() {
		select {
		case <-r.ring.Closed():
			cancel(io.EOF)
		case <-ctx.Done():
		}
	}()

	err := server.ServerReflectionInfo(&grpc.GenericServerStream[reflectionpb.ServerReflectionRequest, reflectionpb.ServerReflectionResponse]{
		ServerStream: commandStream{ServerStream: stream, ctx: ctx},
	})
	if status.Code(err) == codes.InvalidArgument { // statusOf would not keep the code
		return invalidf("reflection: the request is empty")
	}
	return err
}
