package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/testenv"
)

const (
	loadService = "lab.Load"
	echoMethod  = "/lab.Load/Echo"  // answers each message with itself
	floodMethod = "/lab.Load/Flood" // sends its request back forever
)

var bidirectional = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

// A loadServer is a gRPC backend for load tests.
type loadServer struct {
	address string
	floods  atomic.Int32 // calls of floodMethod that have ended
}

// startLoadServer starts a backend that serves echoMethod and floodMethod until the test ends.
func startLoadServer(t testing.TB) *loadServer {
	l := listenLoopback(t)
	s := &loadServer{address: l.Addr().String()}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.Method(stream.Context())
		if method != echoMethod && method != floodMethod {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		for m := new(wrapperspb.BytesValue); stream.RecvMsg(m) == nil; {
			for stream.SendMsg(m) == nil && method == floodMethod {
				continue
			}
			if method == floodMethod {
				s.floods.Add(1)
			}
		}
		return nil
	}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return s
}

func dialGRPC(t testing.TB, address string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// flood starts a stream of messages of the given size.
func flood(ctx context.Context, t testing.TB, conn *grpc.ClientConn, size int) grpc.ClientStream {
	t.Helper()
	s, err := conn.NewStream(ctx, bidirectional, floodMethod)
	if err == nil {
		err = s.SendMsg(wrapperspb.Bytes(make([]byte, size)))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// peakMemory returns the largest resident set that the node has had, in MiB.
func (s *site) peakMemory() int {
	s.t.Helper()
	var kib int
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.process.Process.Pid))
	_, rest, _ := strings.Cut(string(data), "VmHWM:")
	if _, scanErr := fmt.Sscan(rest, &kib); err != nil || scanErr != nil {
		s.t.Fatal(err, scanErr)
	}
	return kib >> 10
}

// A client opens 1,000 endless streams and reads none of them. Even with the smallest windows, they would hold about 200 MiB,
// which is twice proxy.memory. The node must end such streams, report that in an event and limit its memory, while another
// client's stream keeps working.
func TestClientThatNeverReads(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	const streams = 1000
	far, near := pair(t)
	near.run("config", "set", "proxy.memory", "100Mi")
	server := startLoadServer(t)
	address := connect(far, near, "grpc", loadService, server.address)
	ctx, cancel := context.WithTimeout(t.Context(), 5*clitest.Timeout)
	defer cancel()
	healthy, err := dialGRPC(t, address).NewStream(ctx, bidirectional, echoMethod)
	if m := new(wrapperspb.BytesValue); err == nil {
		err = errors.Join(healthy.SendMsg(m), healthy.RecvMsg(m))
	}
	if err != nil {
		t.Fatal(err)
	}
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	stuck := dialGRPC(t, address, grpc.WithStaticStreamWindowSize(64<<10))
	unread := make([]grpc.ClientStream, streams) // all opened first, because the node may close their connection
	for i := range unread {
		if unread[i], err = stuck.NewStream(ctx, bidirectional, floodMethod); err != nil {
			t.Fatal(err)
		}
	}
	for i, s := range unread {
		_ = s.SendMsg(wrapperspb.Bytes(make([]byte, []int{32 << 10, 256 << 10}[i%2]))) // fails if the node has ended the call
	}
	// Keep using the other client's stream until the node has ended a tenth of the unread ones.
	for m := wrapperspb.Bytes(make([]byte, 100)); server.floods.Load() < streams/10; <-ticker.C {
		if _, err := healthy.SendMsg(m), healthy.RecvMsg(m); err != nil {
			t.Fatalf("another client's stream failed after %d of the unread ones had ended: %v", server.floods.Load(), err)
		}
	}
	if events := near.run("events", "-o", "jsonl"); !strings.Contains(events, `"kind":"overloaded"`) {
		t.Errorf("no event reports the limit:\n%s", events)
	}
	t.Logf("peak memory: %d MiB on the forward's node, %d MiB on the route's", near.peakMemory(), far.peakMemory())
	if peak := near.peakMemory(); peak > 450 && !testenv.Race {
		t.Errorf("the node used %d MiB, want at most 450", peak)
	}
}
