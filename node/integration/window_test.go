package integration

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// handlerCall marks a context as that of a gRPC handler.
type handlerCall struct{ grpc.ServerTransportStream }

// However a program opens a stream to a distant peer, its window grows beyond the initial 1 MiB.
func TestWindowsOfProgramsGrow(t *testing.T) {
	runNetwork(t, 50*time.Millisecond, func(nw *testNetwork) {
		const messageSize, read = 64 << 10, 1 << 20
		var sent atomic.Int64
		desc := grpc.StreamDesc{StreamName: "Flood", ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
			message := wrapperspb.Bytes(make([]byte, messageSize))
			for s.SendMsg(message) == nil {
				sent.Add(messageSize)
			}
			return nil
		}}
		provider := nw.startFounder(func(tn *testNode) {
			tn.services = func(r grpc.ServiceRegistrar) {
				r.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Flood", Streams: []grpc.StreamDesc{desc}}, nil)
			}
		})
		caller := nw.joinServer(1, provider)
		nw.settle()
		balanced := caller.newClient("test.Flood")
		defer balanced.Close()

		// windowAfterReading returns how far the provider gets ahead of a fast reader that stops.
		windowAfterReading := func(ctx context.Context, conn grpc.ClientConnInterface) int64 {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			sent.Store(0)
			stream := testutil.Must(conn.NewStream(ctx, &desc, "/test.Flood/Flood"))
			for range read / messageSize {
				if err := stream.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
					nw.t.Fatal(err)
				}
			}
			nw.advance(time.Second)
			return sent.Load() - read
		}
		contexts := map[string]context.Context{
			"program": context.Background(),
			"handler": grpc.NewContextWithServerTransportStream(context.Background(), handlerCall{}),
		}
		for method, conn := range map[string]grpc.ClientConnInterface{"NewClient": balanced, "Dial": caller.dialPeer(provider.name)} {
			for opener, ctx := range contexts {
				if got := windowAfterReading(ctx, conn); got < 2<<20 {
					nw.t.Errorf("a %s's stream through %s has a window of %d bytes, want at least 2 MiB", opener, method, got)
				}
			}
		}
	})
}
