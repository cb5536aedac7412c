package transport

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/gossippb"
)

type pingResponder struct {
	gossippb.UnimplementedGossipServer
}

func (pingResponder) Ping(context.Context, *gossippb.PingRequest) (*gossippb.PingResponse, error) {
	return new(gossippb.PingResponse), nil
}

// A round trip within one host is shorter than a step of Go's clock on Windows. It must not be measured as zero, because
// such a sample is dropped, and callers would then prefer a far peer to an unmeasured near one.
func TestNearPeersAreMeasured(t *testing.T) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer()
	gossippb.RegisterGossipServer(server, pingResponder{})
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	conn := testutil.Must(grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()

	for range 100 {
		if rtt, _, _, err := timed(t.Context(), conn, 0); rtt <= 0 || err != nil {
			t.Fatalf("got an RTT of %v, %v; want a positive one", rtt, err)
		}
	}
}
