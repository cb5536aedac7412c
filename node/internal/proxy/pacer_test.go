package proxy

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

const (
	smallWindow = 64 << 10
	transferred = 32 * chunkSize // bytes in each test of pacing
)

// callOwnRoute opens a stream to a route whose budget has no capacity for a write queue. It also returns the listener at
// which the route's connections arrive.
func callOwnRoute(t *testing.T, protocol, method string) (grpc.ClientStream, net.Listener) {
	self := pki.Member{ID: first}
	backend := NewListener(t.Context(), Addr{}, nil, nil, func() {})
	t.Cleanup(func() { _ = backend.Close() })

	routes := NewRoutes(RoutesConfig{
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := backend.connect(ctx, self)
			return struct{ net.Conn }{conn}, err // a bare pipe would stand for a program in this process
		},
		Calls:      inflight.NewTracker(inflight.Config{Budget: grpcx.NewBudget(1)}),
		MaxMessage: 1 << 20, Log: slog.New(slog.DiscardHandler), Changed: func(RouteStatus) {},
	})
	routes.Apply([]config.Rule{{Service: "a.B", Protocol: protocol, Address: "127.0.0.1:1", Allow: config.Allow("*")}}, 0)
	t.Cleanup(routes.Close)

	conn := testutil.Must(routes.Loopback(func() pki.Member { return self }))
	return testutil.Must(conn.NewStream(t.Context(), bidiStream, method, rawCodec)), backend
}

// acceptCall serves gRPC on l, and returns the first call that is no health check.
func acceptCall(t *testing.T, l net.Listener) grpc.ServerStream {
	calls := make(chan grpc.ServerStream)
	handle := func(_ any, in grpc.ServerStream) error {
		if method, _ := grpc.Method(in.Context()); serviceOf(method) == upstream.HealthService {
			return status.Error(codes.Unimplemented, "")
		}
		calls <- in
		<-in.Context().Done()
		return nil
	}
	server := grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.StaticStreamWindowSize(smallWindow), grpc.UnknownServiceHandler(handle))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return <-calls
}

// expectPaced sends chunks until that blocks, and checks that at most limit bytes were accepted. It then reads them all.
func expectPaced(t *testing.T, limit int64, send func([]byte) error, receiver messageStream) {
	var sent atomic.Int64
	go func() {
		for sent.Load() < transferred && send(make([]byte, chunkSize)) == nil {
			sent.Add(chunkSize)
		}
	}()
	synctest.Wait()
	if sent.Load() > limit {
		t.Errorf("%d bytes were sent before the receiver read any, want at most %d", sent.Load(), limit)
	}

	for received := 0; received < transferred; {
		var f frame
		if err := receiver.RecvMsg(&f); err != nil {
			t.Fatalf("the stream failed after %d bytes: %v", received, err)
		}
		received += f.data.Len()
		f.free()
	}
}

func sendTo(s messageStream) func([]byte) error {
	return func(b []byte) error { return s.SendMsg(&frame{data: mem.BufferSlice{mem.SliceBuffer(b)}}) }
}

// pacedCall is what a stalled call accepts: the sender's write queue, the windows of the route and the receiver, and one
// message in the route.
const pacedCall = 3*smallWindow + chunkSize

func TestStalledDownloadQueuesOneMessage(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, backend := callOwnRoute(t, config.ProtocolGRPC, "/a.B/Say")
		expectPaced(t, pacedCall, sendTo(acceptCall(t, backend)), client)
	})
}

func TestStalledUploadQueuesOneMessage(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, backend := callOwnRoute(t, config.ProtocolGRPC, "/a.B/Say")
		expectPaced(t, pacedCall, sendTo(client), acceptCall(t, backend))
	})
}

func TestStalledTunnelQueuesOneMessage(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, backend := callOwnRoute(t, config.ProtocolTCP, tunnelMethod("a.B", false))
		conn := testutil.Must(backend.Accept())
		defer conn.Close()
		write := func(b []byte) error {
			_, err := conn.Write(b)
			return err
		}
		expectPaced(t, pipeChunks*chunkSize+smallWindow+chunkSize, write, client)
	})
}

// scarceCall returns a call of a forward whose budget has no capacity for a write queue.
func scarceCall(t *testing.T) *inflight.Call {
	calls := inflight.NewTracker(inflight.Config{Budget: grpcx.NewBudget(1)})
	rule := calls.NewRule(inflight.Client, "a.B", allow.List{})
	return testutil.Must(rule.Begin(t.Context(), calls.Open(inflight.Local, nil), pki.Member{}, nil))
}

// A paced upload learns that its connection has broken, even if nothing reads the responses.
func TestStalledTunnelUploadEndsWithItsConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := NewListener(t.Context(), Addr{}, nil, nil, func() {})
		links := make(chan net.Conn, 1)
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			link, err := l.connect(ctx, pki.Member{})
			links <- link
			return link, err
		}
		conn := testutil.Must(grpc.NewClient("passthrough:///peer",
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial)))
		defer conn.Close()

		var sent atomic.Int64
		failed := make(chan struct{})
		go func() {
			defer close(failed)
			out := testutil.Must(conn.NewStream(t.Context(), bidiStream, "/a.B/Say", rawCodec))
			for send := sendTo(&pacedRequests{out, pacer{call: scarceCall(t)}}); send(make([]byte, chunkSize)) == nil; {
				sent.Add(chunkSize)
			}
		}()
		acceptCall(t, l)
		synctest.Wait()
		if sent.Load() > smallWindow {
			t.Errorf("%d bytes were sent before the receiver read any, want at most %d", sent.Load(), smallWindow)
		}

		_ = (<-links).Close()
		select {
		case <-failed:
		case <-time.After(time.Minute):
			t.Error("the upload still waits a minute after its connection broke, want an error")
		}
	})
}
