package integration

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/instance"
)

const payService, payMethod = "shop.Pay", "/shop.Pay/Do"

// payWith gives a node the Go service shop.Pay, whose only method runs handle.
func payWith(handle func(*testNode, grpc.ServerStream) error) func(*testNode) {
	return func(tn *testNode) {
		tn.services = func(r grpc.ServiceRegistrar) {
			handler := func(_ any, s grpc.ServerStream) error { return handle(tn, s) }
			r.RegisterService(&grpc.ServiceDesc{ServiceName: payService, Streams: []grpc.StreamDesc{{StreamName: "Do", Handler: handler}}}, nil)
		}
	}
}

// payAsStream calls shop.Pay as a stream, and returns its trailers and status.
func payAsStream(ctx context.Context, conn grpc.ClientConnInterface, opts ...grpc.CallOption) (metadata.MD, error) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, payMethod, opts...)
	if err != nil {
		return nil, err
	}
	_ = stream.SendMsg(text("")) // RecvMsg reports any error
	_, _ = stream.Header()
	err = stream.RecvMsg(text(""))
	return stream.Trailer(), err
}

// Once a handler has run, neither its trailers nor its error make any kind of caller repeat the call. A backend or a
// handler could claim that the call was not sent, so a route strips that trailer, and a node overrides that of a
// handler. Error texts cause no retry once trailers have arrived.
func TestNothingThatAHandlerReturnsRepeatsItsCall(t *testing.T) {
	type result struct {
		trailer metadata.MD
		err     error
	}
	unsent := metadata.Pairs(inflight.Unsent, "true")
	failsToSend := status.Error(codes.Internal, "gRPC ends the call before the handler returns")
	results := []result{
		{unsent, status.Error(codes.Unavailable, "refused")},
		{unsent, status.Error(codes.PermissionDenied, "refused")},
		{unsent, nil},
		{unsent, failsToSend},
		{metadata.Pairs(inflight.Unsent, "true", inflight.Last, "true"), status.Error(codes.Unimplemented, "")},
		{nil, status.Error(codes.Unavailable, "stream terminated by RST_STREAM with error code: REFUSED_STREAM")},
		{nil, status.Error(codes.Unavailable, "the stream is rejected because server is draining the connection")},
		{nil, status.Error(codes.Unavailable, "the connection is draining")},
	}
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var runs atomic.Int32
		var next atomic.Pointer[result]
		pay := payWith(func(_ *testNode, s grpc.ServerStream) error {
			runs.Add(1)
			_ = grpc.SetTrailer(s.Context(), next.Load().trailer)
			if errors.Is(next.Load().err, failsToSend) {
				return s.SendMsg(text("\xff")) // invalid UTF-8 cannot be encoded
			}
			return next.Load().err
		})
		caller := nw.startFounder(withForward(payService, config.ProtocolGRPC))
		first := nw.joinServer(1, caller, pay)
		second := nw.joinServer(2, caller, pay)
		nw.waitFor(20*time.Second, "the caller knows both providers", func() bool { return len(caller.Serving(payService)) == 2 })
		for kind, conn := range map[string]*grpc.ClientConn{
			"client": caller.newClient(payService), "forward": nw.dialForward(caller.Info().Forwards[0]),
		} {
			for _, want := range results {
				next.Store(&want)
				_, unaryErr := ask(context.Background(), conn, payMethod, "")
				_, streamErr := payAsStream(context.Background(), conn)
				if n := runs.Swap(0); n != 2 {
					t.Errorf("%s, %+v: two calls ran %d times", kind, want, n)
				}
				if want.err != nil {
					nw.expectCode(kind+": unary call", unaryErr, status.Code(want.err))
					nw.expectCode(kind+": stream", streamErr, status.Code(want.err))
				}
			}
			_ = conn.Close()
		}
		if !first.serviceStats().MostlyErrors && !second.serviceStats().MostlyErrors {
			t.Error("neither provider reports that the calls to its Go service fail")
		}
	})
}

// A handler that passes on the trailers of a call that was refused does not make its own call look unsent. Its context
// still works with the functions of gRPC that need the real stream.
func TestGatewayMayPassOnTrailers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		strict := nw.startFounder(payWith(nil), func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Allow = map[string]node.AllowList{payService: node.Allow()} }
		})
		gateway := nw.joinServer(1, strict, payWith(func(tn *testNode, s grpc.ServerStream) error {
			trailer, err := payAsStream(s.Context(), tn.dialPeer("n0"))
			if !inflight.IsUnsent(trailer) {
				t.Errorf("the gateway's call ended with the trailers %v, want those of an unsent call", trailer)
			}
			s.SetTrailer(trailer)
			return cmp.Or(grpc.SetSendCompressor(s.Context(), "identity"), err)
		}))
		nw.waitForAlivePeers(20*time.Second, []*testNode{strict, gateway}, 1)
		nw.settle()

		trailer, err := payAsStream(context.Background(), strict.dialPeer("n1"))
		nw.expectCode("the call to the gateway", err, codes.PermissionDenied)
		if inflight.IsUnsent(trailer) {
			t.Errorf("the trailers %v say that the gateway's handler has not run", trailer)
		}
	})
}
