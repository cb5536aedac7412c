package admin

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// reflectionServices holds both versions of gRPC reflection, whose messages have the same encoding.
var reflectionServices = []string{"grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"}

// A reflector serves the schema of the admin API through gRPC reflection.
//
// gRPC's own implementation would add half a megabyte to every program that embeds a node, serve that program's schemas
// too, and keep a stopping node waiting for its clients.
type reflector struct{ ring *core.EventRing }

// registerReflection adds reflection to a server. Its streams end when ring is closed.
func registerReflection(server *grpc.Server, ring *core.EventRing) {
	for _, name := range reflectionServices {
		desc := reflectionpb.ServerReflection_ServiceDesc
		desc.ServiceName = name
		server.RegisterService(&desc, reflector{ring})
	}
}

// ServerReflectionInfo answers requests until the client has no more or the node stops. A client such as grpcurl keeps the
// stream open for as long as it runs.
func (r reflector) ServerReflectionInfo(stream reflectionpb.ServerReflection_ServerReflectionInfoServer) error {
	requests := make(chan *reflectionpb.ServerReflectionRequest)
	failed := make(chan error, 1)
	go func() { failed <- receiveInto(stream, requests) }()

	for {
		select {
		case request := <-requests:
			response, err := answerReflection(request)
			if err != nil {
				return err
			}
			if err := stream.Send(response); err != nil {
				return err
			}
		case err := <-failed:
			return err
		case <-r.ring.Closed():
			return nil
		}
	}
}

// receiveInto passes on a stream's requests until it ends. It returns nil after the last request.
func receiveInto(stream reflectionpb.ServerReflection_ServerReflectionInfoServer, requests chan<- *reflectionpb.ServerReflectionRequest) error {
	for {
		request, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		select {
		case requests <- request:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

// answerReflection answers one request. The schema is a single file, which has no imports or extensions.
func answerReflection(request *reflectionpb.ServerReflectionRequest) (*reflectionpb.ServerReflectionResponse, error) {
	response := &reflectionpb.ServerReflectionResponse{ValidHost: request.GetHost(), OriginalRequest: request}
	_, listsServices := request.GetMessageRequest().(*reflectionpb.ServerReflectionRequest_ListServices)

	switch extended := request.GetAllExtensionNumbersOfType(); {
	case request.GetMessageRequest() == nil:
		return nil, invalidf("reflection: the request is empty")
	case listsServices:
		response.MessageResponse = &reflectionpb.ServerReflectionResponse_ListServicesResponse{
			ListServicesResponse: &reflectionpb.ListServiceResponse{
				Service: []*reflectionpb.ServiceResponse{{Name: adminpb.Admin_ServiceDesc.ServiceName}},
			},
		}
	case request.GetFileByFilename() == adminpb.File_adminpb_admin_proto.Path(), inSchema(request.GetFileContainingSymbol()):
		schema, err := encodedSchema()
		if err != nil {
			return nil, err
		}
		response.MessageResponse = &reflectionpb.ServerReflectionResponse_FileDescriptorResponse{
			FileDescriptorResponse: &reflectionpb.FileDescriptorResponse{FileDescriptorProto: [][]byte{schema}},
		}
	case inSchema(extended):
		response.MessageResponse = &reflectionpb.ServerReflectionResponse_AllExtensionNumbersResponse{
			AllExtensionNumbersResponse: &reflectionpb.ExtensionNumberResponse{BaseTypeName: extended},
		}
	default:
		response.MessageResponse = &reflectionpb.ServerReflectionResponse_ErrorResponse{
			ErrorResponse: &reflectionpb.ErrorResponse{ErrorCode: int32(codes.NotFound), ErrorMessage: "not part of the admin API"},
		}
	}
	return response, nil
}

// inSchema reports whether admin.proto declares a fully qualified name.
func inSchema(symbol string) bool {
	declared, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(symbol))
	return err == nil && declared.ParentFile() == adminpb.File_adminpb_admin_proto
}

// encodedSchema returns admin.proto as an encoded FileDescriptorProto.
func encodedSchema() ([]byte, error) {
	compressed, _ := (*adminpb.ShowRequest)(nil).Descriptor() //nolint:staticcheck // its successor needs the large package protodesc
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}
