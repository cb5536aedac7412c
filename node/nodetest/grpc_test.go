package nodetest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// textCodec encodes strings as JSON, after its name. It panics on every other type.
type textCodec string

func (c textCodec) Name() string { return string(c) }

func (c textCodec) Marshal(v any) ([]byte, error) {
	return json.Marshal(map[textCodec]string{c: *v.(*string)})
}

func (c textCodec) Unmarshal(b []byte, v any) error {
	var m map[textCodec]string
	err := json.Unmarshal(b, &m)
	*v.(*string) = m[c]
	return err
}

// textCodecV2 adapts textCodec to gRPC's encoding.CodecV2.
type textCodecV2 struct{ textCodec }

func (c textCodecV2) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.textCodec.Marshal(v)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

func (c textCodecV2) Unmarshal(b mem.BufferSlice, v any) error {
	return c.textCodec.Unmarshal(b.Materialize(), v)
}

var echoText = &grpc.ServiceDesc{ServiceName: "test.Echo", Methods: []grpc.MethodDesc{{
	MethodName: "Say",
	Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		text := new(string)
		return text, decode(text)
	},
}}}

// dialPlain returns a connection without TLS, which is closed when the test ends.
func dialPlain(t *testing.T, target string, options ...grpc.DialOption) *grpc.ClientConn {
	conn := testutil.Must(grpc.NewClient(target, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

const codecVariable = "TEST_CODEC"

// rerunWithCodec runs the test in a new process, with codecVariable set to kind. gRPC's codecs are global,
// so only such a process may replace the "proto" codec.
func rerunWithCodec(t *testing.T, kind string) {
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
	child.Env = append(os.Environ(), codecVariable+"="+kind)
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", kind, err, out)
	}
}

// A program may replace gRPC's global "proto" codec. Its services then use that codec, and the node's own RPCs still
// work.
func TestProgramWithItsOwnCodecs(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	switch os.Getenv(codecVariable) {
	case "v1":
		encoding.RegisterCodec(textCodec("proto"))
		encoding.RegisterCodec(textCodec("json"))
	case "v2":
		encoding.RegisterCodecV2(textCodecV2{"proto"})
		encoding.RegisterCodecV2(textCodecV2{"json"})
	default:
		rerunWithCodec(t, "v1")
		rerunWithCodec(t, "v2")
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// The test's own protobuf calls and its backend must bypass the replaced codec.
	protobuf := grpc.ForceCodecV2(grpcx.Codec{})
	wait := grpc.WaitForReady(true)
	backend := grpc.NewServer(grpc.ForceServerCodecV2(grpcx.Codec{}))
	l := testutil.Must(net.Listen("tcp", anyLoopback))
	healthpb.RegisterHealthServer(backend, health.NewServer())
	go func() { _ = backend.Serve(l) }()
	defer backend.Stop()
	nodes := nodetest.Start(t, 2, func(i int, cfg *node.Config, opt *node.Options) {
		opt.Services = func(r grpc.ServiceRegistrar) { r.RegisterService(echoText, nil) }
		opt.Allow = openServices
		if i == 0 {
			cfg.Routes = []config.Rule{{Service: "test.Backend", Address: l.Addr().String(), Allow: config.Allow("*")}}
			opt.Setup = func(n *node.Node) error {
				return n.HandleQuery("echo", node.Allow("*"), func(_ context.Context, question []byte) ([]byte, error) { return question, nil })
			}
		} else {
			cfg.Forwards = []config.Rule{{Service: "test.Echo", Address: anyLoopback, Allow: config.Allow("*")}}
			opt.NoAdmin = false
		}
	})
	// The program's service uses the program's codecs, on node-0, which has a route, and on node-1, which has none.
	forward := dialPlain(t, nodes[1].Info().Forwards[0])
	for name, conn := range map[string]grpc.ClientConnInterface{
		"with a route":      testutil.Must(nodes[1].Dial(ctx, "node-0")),
		"without a route":   testutil.Must(nodes[0].Dial(ctx, "node-1")),
		"through a forward": forward,
	} {
		for _, subtype := range []string{"", "json"} {
			var answer string
			if err := conn.Invoke(ctx, "/test.Echo/Say", &name, &answer, grpc.CallContentSubtype(subtype), wait); err != nil || answer != name {
				t.Errorf("%s, subtype %q: got %q, %v; want the request echoed", name, subtype, answer, err)
			}
		}
	}
	// The node's own RPCs still use protobuf.
	if _, err := healthpb.NewHealthClient(forward).Check(ctx, &healthpb.HealthCheckRequest{}, protobuf); err != nil {
		t.Errorf("health of the forward: %v", err)
	}
	if _, err := adminpb.NewAdminClient(dialPlain(t, "unix:"+nodes[1].Info().Admin)).Show(ctx, &adminpb.ShowRequest{}, protobuf); err != nil {
		t.Errorf("admin socket: %v", err)
	}
	if result, err := nodes[1].Query(ctx, node.Query{Name: "echo", Question: []byte("x")}); err != nil || len(result.Answers) != 1 {
		t.Errorf("query: %v, %v", result, err)
	}
}

// tracer is a stats handler that copies the header "trace" into the context, and reports the end of each call. It
// panics if the header is "panic in TagRPC" or "panic in HandleRPC".
type tracer struct {
	stats.Handler // nil, because connections are not reported
	ended         chan string
}

type span struct {
	trace, method string
	payloads      []string
}

type spanKey struct{}

func (tracer) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	trace := fmt.Sprint(metadata.ValueFromIncomingContext(ctx, "trace"))
	if trace == "[panic in TagRPC]" {
		panic(trace)
	}
	return context.WithValue(ctx, spanKey{}, &span{trace: trace, method: info.FullMethodName})
}

func (h tracer) HandleRPC(ctx context.Context, event stats.RPCStats) {
	s := ctx.Value(spanKey{}).(*span)
	if s.trace == "[panic in HandleRPC]" {
		panic(s.trace)
	}
	switch event := event.(type) {
	case *stats.InPayload:
		s.payloads = append(s.payloads, fmt.Sprintf("%T", event.Payload))
	case *stats.OutPayload:
		s.payloads = append(s.payloads, fmt.Sprintf("%T", event.Payload))
	case *stats.End:
		h.ended <- fmt.Sprint(s.trace, " ", s.method, " ", s.payloads, " ", status.Code(event.Error))
	}
}

// A service registered through Options.GRPCServer is subject to its allow list, and passes through the program's stats
// handler and interceptor. A panic in the stats handler does not fail the call. Reflection lists exactly the program's
// services.
func TestServerOptionWithReflectionAndStats(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	handler := tracer{ended: make(chan string, 1000)}
	registrations := 0
	// The interceptor reports, in the header "seen", the caller's ID and whether the context has the tracer's span.
	intercept := func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		caller, _ := node.CallerFrom(ctx)
		_, traced := ctx.Value(spanKey{}).(*span)
		_ = grpc.SetHeader(ctx, metadata.Pairs("seen", fmt.Sprint(caller.ID, " ", traced)))
		return handle(ctx, in)
	}
	nodes := nodetest.Start(t, 2, func(i int, _ *node.Config, opt *node.Options) {
		if i == 0 {
			opt.GRPCServer = func(s *grpc.Server) { registrations++; healthpb.RegisterHealthServer(s, health.NewServer()) }
			opt.Services = func(r grpc.ServiceRegistrar) { reflection.Register(r.(reflection.GRPCServer)) }
			opt.Allow = map[string]node.AllowList{"grpc.health.v1.Health": node.Allow(), "*": node.Allow("*")}
			opt.StatsHandler, opt.UnaryInterceptors = handler, []grpc.UnaryServerInterceptor{intercept}
		}
	})
	conn := testutil.Must(nodes[1].NewClientAllowing("g2g:///grpc.health.v1.Health", node.Allow("*")))
	defer conn.Close()
	// callHealth makes a call with the given trace header, checks its status code, and returns the header "seen".
	callHealth := func(trace string, code codes.Code) (seen string) {
		t.Helper()
		var header metadata.MD
		ctx := metadata.AppendToOutgoingContext(ctx, "trace", trace)
		if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true), grpc.Header(&header)); status.Code(err) != code {
			t.Errorf("%s: got %v, want %s", trace, err, code)
		}
		return fmt.Sprint(header["seen"])
	}
	expectEnded := func(want string) {
		t.Helper()
		select {
		case got := <-handler.ended:
			if got != want {
				t.Errorf("the stats handler saw %s, want %s", got, want)
			}
		case <-ctx.Done():
			t.Fatalf("the stats handler did not see %s", want)
		}
	}
	// The allow list is empty at first. The stats handler sees the refused call, without payloads.
	callHealth("refused", codes.PermissionDenied)
	expectEnded("[refused] /grpc.health.v1.Health/Check [] PermissionDenied")
	testutil.NoError(t, nodes[0].SetAllow("grpc.health.v1.Health", node.Allow(nodes[1].ID().String())))
	callHealth("panic in TagRPC", codes.OK)
	callHealth("panic in HandleRPC", codes.OK)
	if seen, want := callHealth("allowed", codes.OK), fmt.Sprintf("[%s true]", nodes[1].ID()); seen != want || registrations != 1 {
		t.Errorf("the interceptor saw %s, want %s; %d registrations", seen, want, registrations)
	}
	expectEnded("[allowed] /grpc.health.v1.Health/Check [*grpc_health_v1.HealthCheckRequest *grpc_health_v1.HealthCheckResponse] OK")

	want := []string{"grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"}
	for _, service := range want[1:] { // both versions have the same messages
		stream := testutil.Must(conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+service+"/ServerReflectionInfo"))
		var answer reflectionpb.ServerReflectionResponse
		testutil.NoError(t, stream.SendMsg(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}))
		testutil.NoError(t, stream.RecvMsg(&answer))
		var names []string
		for _, s := range answer.GetListServicesResponse().GetService() {
			names = append(names, s.GetName())
		}
		slices.Sort(names)
		if !slices.Equal(names, want) {
			t.Errorf("%s lists %q, want %q", service, names, want)
		}
	}
}

// openServices is the Options.Allow of a node whose services every member may call.
var openServices = map[string]node.AllowList{"*": node.Allow("*")}
