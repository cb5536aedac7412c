package proxy

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The tests in this file fail if a version of gRPC changes something undocumented that g2g relies on.

// gRPC's server stream still has the methods SendCompress, RecvCompress and WriteStatus.
func TestUndocumentedStreamMethods(t *testing.T) {
	peer := grpcPeer(t, first, new(atomic.Int32), func(_ any, in grpc.ServerStream) error {
		ctx := in.Context()
		if s, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ SendCompress() string }); !ok || s.SendCompress() != gzip.Name {
			t.Error("SendCompress does not name the compressor")
		}
		if inflight.Compression(ctx) != gzip.Name {
			t.Error("RecvCompress does not name the compressor")
		}
		// Aborter closes the connection, which calls this function, only if it cannot use WriteStatus.
		conn := inflight.NewTracker(inflight.Config{}).Open(inflight.Local, func() { t.Error("WriteStatus is missing or failed") })
		defer conn.Closed()
		conn.Aborter(ctx)(status.New(codes.Aborted, "aborted"))
		return nil
	})
	if err := peer.conn.Invoke(t.Context(), "/a.B/Say", wrapperspb.String("x"), new(wrapperspb.StringValue), grpc.UseCompressor(gzip.Name)); status.Code(err) != codes.Aborted {
		t.Errorf("WriteStatus did not end the call: %v", err)
	}
}

// gRPC's errors for an oversized message and a failed dial still have the texts that the proxy matches.
func TestErrorTextsOfGRPC(t *testing.T) {
	peer := grpcPeer(t, first, new(atomic.Int32), echoAll)
	err := peer.conn.Invoke(t.Context(), "/a.B/Say", wrapperspb.String("long"), new(wrapperspb.StringValue), grpc.MaxCallRecvMsgSize(1))
	if !base.MessageTooLarge(err) {
		t.Errorf("MessageTooLarge does not recognize %v", err)
	}
	conn := testutil.Must(grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed })))
	defer conn.Close()
	if _, _, err := say(conn); base.DialError(err) != net.ErrClosed.Error() {
		t.Errorf("DialError does not recognize %v", err)
	}
}
