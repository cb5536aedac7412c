package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
)

// wantReset checks that a connection ends neither cleanly nor with more data.
func wantReset(t *testing.T, name string, conn net.Conn) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second)) // less than PauseLimit
	if got, err := io.ReadAll(conn); len(got) > 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the %s got %q, %v; want only a reset", name, got, err)
	}
}

// A provider may answer the request to continue as if it were a new tunnel. The client must not end up in that other
// session.
func TestUnconfirmedContinuationResetsTheClient(t *testing.T) {
	restarting, restart := context.WithCancel(t.Context())
	defer restart()
	requests := make(chan metadata.MD, 2)
	received := make(chan error, 1)
	handle := func(_ any, in grpc.ServerStream) error {
		header, _ := metadata.FromIncomingContext(in.Context())
		requests <- header
		if inflight.Continues(in.Context()) {
			_ = in.SendHeader(metadata.MD{})
			_ = sendText(in, "the greeting of another session")
			received <- in.RecvMsg(new(frame))
			return nil
		}

		_ = in.SendHeader(metadata.Pairs(inflight.Pause, "true"))
		restart()
		in.SetTrailer(metadata.Pairs(inflight.Pause, "true"))
		return receiveMark(in, tokenOf(in.Context()))
	}
	l, server := listen(t), grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(handle))
	go func() { _ = server.Serve(l) }()
	defer server.Stop()

	forwards := NewForwards(ForwardsConfig{
		Listen: net.Listen, Network: &roundRobin{peers: []fakePeer{dialPeer(t, first, l.Addr().String())}, flags: view.OfferTCP},
		Calls: inflight.NewTracker(inflight.Config{}), Log: slog.New(slog.DiscardHandler),
		ProviderRestarts: func(context.Context) context.Context { return restarting },
	})
	defer forwards.Close()
	testutil.Must(forwards.Prepare([]config.Rule{{Service: "db", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP, Allow: config.Allow("*")}})).Commit(0)

	// The reset can be fast enough to fail the dial.
	if client, err := net.Dial("tcp", forwards.Status()[0].Bound); err == nil {
		defer client.Close()
		wantReset(t, "client", client)
	}
	if len(requests) != 2 {
		t.Fatalf("the provider got %d requests, want 2", len(requests))
	}
	if err := <-received; err == nil {
		t.Error("the forward has sent a message to the other session")
	}
	opened, continued := <-requests, <-requests
	if continued[inflight.Pause][0] != opened[inflight.Pause][0] || len(continued[inflight.Hold]) == 0 {
		t.Errorf("got the headers %v after %v, want the same token and a request for the hold", continued, opened)
	}
}
