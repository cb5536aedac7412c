package nodetest_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func init() { encoding.RegisterCodec(jsonCodec("protojson")) }

// jsonCodec encodes protobuf messages as JSON, and prints other values after its name.
type jsonCodec string

func (c jsonCodec) Name() string { return string(c) }

func (c jsonCodec) Marshal(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		return protojson.Marshal(m)
	}
	return fmt.Append(nil, c, v), nil
}

func (jsonCodec) Unmarshal(b []byte, v any) error { return protojson.Unmarshal(b, v.(proto.Message)) }

// bytesCodec receives a message as a string, without decoding it.
type bytesCodec struct{ jsonCodec }

func (bytesCodec) Unmarshal(b []byte, v any) error {
	*v.(*string) = string(b)
	return nil
}

// selfEncoding is a program's message that happens to have the methods of grpcx.CustomMessage.
type selfEncoding struct{}

func (selfEncoding) Encode() (mem.BufferSlice, error) { return nil, nil }
func (selfEncoding) Decode(mem.BufferSlice) error     { return nil }

// feedService has two methods for each kind of message. One sends it directly, and one as a grpc.PreparedMsg.
func feedService() *grpc.ServiceDesc {
	desc := &grpc.ServiceDesc{ServiceName: "test.Feed"}
	text := strings.Repeat("a", 100)
	for kind, m := range map[string]any{"Protobuf": wrapperspb.String(text), "String": text, "SelfEncoding": selfEncoding{}, "Nil": nil} {
		direct := func(_ any, s grpc.ServerStream) error { return s.SendMsg(m) }
		prepared := func(_ any, s grpc.ServerStream) error {
			var p grpc.PreparedMsg
			if err := p.Encode(s, m); err != nil {
				return err
			}
			return s.SendMsg(&p)
		}
		desc.Streams = append(desc.Streams,
			grpc.StreamDesc{StreamName: kind, Handler: direct, ServerStreams: true},
			grpc.StreamDesc{StreamName: "Prepared" + kind, Handler: prepared, ServerStreams: true})
	}
	return desc
}

// wireSize is a stats handler that records the size, after compression, of the last message received.
type wireSize struct{ bytes int }

func (w *wireSize) HandleRPC(_ context.Context, event stats.RPCStats) {
	if in, ok := event.(*stats.InPayload); ok {
		w.bytes = in.CompressedLength
	}
}

func (*wireSize) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*wireSize) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*wireSize) HandleConn(context.Context, stats.ConnStats)                       {}

// A service on a node responds exactly as it does on a plain gRPC server, with the same bytes, size and error. That
// holds for every kind of message, content subtype and compressor, both directly and through a forward.
func TestOwnCodecsEncodeAsOnAPlainServer(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	// The test runs twice: here with the standard "proto" codec, and in a child process that replaces it.
	if os.Getenv(codecVariable) == "" {
		rerunWithCodec(t, "replaced")
	} else {
		encoding.RegisterCodec(jsonCodec("proto"))
	}
	feed := feedService()
	size := new(wireSize)
	plain := grpc.NewServer()
	l := testutil.Must(net.Listen("tcp", anyLoopback))
	plain.RegisterService(feed, nil)
	go func() { _ = plain.Serve(l) }()
	defer plain.Stop()
	nodes := nodetest.Start(t, 2, func(i int, cfg *node.Config, opt *node.Options) {
		if i == 0 {
			opt.Services = func(r grpc.ServiceRegistrar) { r.RegisterService(feed, nil) }
			opt.Allow = openServices
		} else {
			cfg.Forwards = []config.Rule{{Service: feed.ServiceName, Address: anyLoopback, Wait: true, Allow: config.Allow("*")}}
		}
	})
	reference := dialPlain(t, l.Addr().String(), grpc.WithStatsHandler(size))
	direct := testutil.Must(nodes[1].NewClientAllowing("g2g:///test.Feed", node.Allow("*"), grpc.WithStatsHandler(size)))
	defer direct.Close()
	forward := dialPlain(t, nodes[1].Info().Forwards[0], grpc.WithStatsHandler(size))

	for _, method := range feed.Streams {
		for _, subtype := range []jsonCodec{"", "proto", "protojson", "unregistered"} {
			for _, compressor := range []string{"", encoding.Identity, gzip.Name} {
				receive := func(conn grpc.ClientConnInterface) string {
					var message string
					size.bytes = 0
					err := conn.Invoke(t.Context(), "/test.Feed/"+method.StreamName, nil, &message,
						grpc.ForceCodec(bytesCodec{subtype}), grpc.UseCompressor(compressor), grpc.WaitForReady(true))
					return fmt.Sprintf("%q in %d bytes, error %v", message, size.bytes, err)
				}
				want := receive(reference)
				for path, conn := range map[string]grpc.ClientConnInterface{"direct": direct, "forward": forward} {
					if got := receive(conn); got != want {
						t.Errorf("%s, %s, subtype %q, compressor %q:\n got %s\nwant %s", path, method.StreamName, subtype, compressor, got, want)
					}
				}
			}
		}
	}
}

// The admin API accepts unary and streaming calls in a codec that the program registered, here "protojson".
func TestOwnCodecsReachTheAdminAPI(t *testing.T) {
	n := nodetest.Start(t, 1, func(_ int, _ *node.Config, opt *node.Options) { opt.NoAdmin = false })[0]
	asJSON := grpc.CallContentSubtype("protojson")
	admin := adminpb.NewAdminClient(dialPlain(t, "unix:"+n.Info().Admin))
	if _, err := admin.Show(t.Context(), &adminpb.ShowRequest{}, asJSON); err != nil {
		t.Errorf("unary admin call: %v", err)
	}
	if _, err := testutil.Must(admin.Watch(t.Context(), &adminpb.WatchRequest{}, asJSON)).Recv(); err != nil {
		t.Errorf("admin stream: %v", err)
	}
}
