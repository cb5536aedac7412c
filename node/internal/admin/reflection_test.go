package admin

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
)

type (
	reflectionRequest  = reflectionpb.ServerReflectionRequest
	reflectionResponse = reflectionpb.ServerReflectionResponse
	reflectionStream   = grpc.GenericClientStream[reflectionRequest, reflectionResponse]
)

// openReflection opens a stream to one version of reflection on a new admin server.
func openReflection(t *testing.T, version string) (*reflectionStream, *core.EventRing) {
	t.Helper()
	conn, ring := serveConn(t, &fakeNode{})
	method := "/grpc.reflection." + version + ".ServerReflection/ServerReflectionInfo"
	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	testutil.NoError(t, err)
	return &reflectionStream{ClientStream: stream}, ring
}

func askReflection(t *testing.T, stream *reflectionStream, request *reflectionRequest) *reflectionResponse {
	t.Helper()
	testutil.NoError(t, stream.Send(request))
	response, err := stream.Recv()
	testutil.NoError(t, err)
	return response
}

func symbolRequest(name string) *reflectionRequest {
	return &reflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: name}}
}

func fileRequest(name string) *reflectionRequest {
	return &reflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_FileByFilename{FileByFilename: name}}
}

// Both versions of reflection list the admin API and return its schema, which a client can use without any other file.
func TestReflectionServesTheSchema(t *testing.T) {
	for _, version := range []string{"v1", "v1alpha"} {
		stream, _ := openReflection(t, version)

		list := askReflection(t, stream, &reflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
		if got := list.GetListServicesResponse().GetService(); len(got) != 1 || got[0].GetName() != "g2g.admin.v1.Admin" {
			t.Errorf("%s lists %v, want only the admin API", version, got)
		}

		for _, request := range []*reflectionRequest{
			symbolRequest("g2g.admin.v1.Admin"), symbolRequest("g2g.admin.v1.Admin.Show"), symbolRequest("g2g.admin.v1.Snapshot"),
			fileRequest("adminpb/admin.proto"),
		} {
			files := askReflection(t, stream, request).GetFileDescriptorResponse().GetFileDescriptorProto()
			if len(files) != 1 {
				t.Fatalf("%s returns %d files for %v, want 1", version, len(files), request)
			}
			var got descriptorpb.FileDescriptorProto
			testutil.NoError(t, proto.Unmarshal(files[0], &got))
			if !proto.Equal(&got, protodesc.ToFileDescriptorProto(adminpb.File_adminpb_admin_proto)) {
				t.Errorf("%s returns another file than admin.proto for %v", version, request)
			}
			if imports := got.GetDependency(); len(imports) > 0 {
				t.Errorf("admin.proto imports %v, which reflection does not serve", imports)
			}
		}

		testutil.NoError(t, stream.CloseSend())
		if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("%s ended with %v, want io.EOF", version, err)
		}
	}
}

// The other schemas of the process, which may be those of a program that embeds the node, are not served.
func TestReflectionServesNothingElse(t *testing.T) {
	stream, _ := openReflection(t, "v1")
	for _, request := range []*reflectionRequest{
		symbolRequest("google.protobuf.FileDescriptorProto"), fileRequest("google/protobuf/descriptor.proto"),
		symbolRequest("g2g.admin.v1.Missing"), symbolRequest(""), fileRequest(""),
	} {
		if got := askReflection(t, stream, request); got.GetErrorResponse().GetErrorCode() != int32(codes.NotFound) {
			t.Errorf("got %v for %v, want NOT_FOUND", got, request)
		}
	}

	testutil.NoError(t, stream.Send(&reflectionRequest{}))
	_, err := stream.Recv()
	wantStatus(t, err, codes.InvalidArgument, "reflection: the request is empty")
}

// An idle stream does not delay the node's stop.
func TestReflectionEndsWithTheRing(t *testing.T) {
	stream, ring := openReflection(t, "v1")
	askReflection(t, stream, symbolRequest("g2g.admin.v1.Admin"))

	ring.Close()
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want io.EOF", err)
	}
}
