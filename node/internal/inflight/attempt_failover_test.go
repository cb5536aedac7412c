package inflight

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A client sends more than the peer's flow-control window while it receives. Neither direction may block the other.
func TestStreamSendsAndReceivesConcurrently(t *testing.T) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	// The server echoes each message, so it stops reading unless the client receives.
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		m := new(wrapperspb.BytesValue)
		for in.RecvMsg(m) == nil {
			if err := in.SendMsg(m); err != nil {
				return err
			}
		}
		return nil
	}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	// Failover installs the failover stream that is under test, here with a single provider.
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(),
		append(Failover(func(string) int { return 1 }), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(StatsHandler{}))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Echo/Talk")
	if err != nil {
		t.Fatal(err)
	}
	const messages = 500
	sent := make(chan error, 1)
	go func() {
		for range messages {
			if err := s.SendMsg(wrapperspb.Bytes(make([]byte, 32<<10))); err != nil {
				sent <- err
				return
			}
		}
		sent <- s.CloseSend()
	}()
	got := 0
	for err = s.RecvMsg(new(wrapperspb.BytesValue)); err == nil; err = s.RecvMsg(new(wrapperspb.BytesValue)) {
		got++
	}
	if !errors.Is(err, io.EOF) || got != messages || <-sent != nil {
		t.Errorf("%d of %d messages were echoed, then %v; want all and io.EOF", got, messages, err)
	}
}
