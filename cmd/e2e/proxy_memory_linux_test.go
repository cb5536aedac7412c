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
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	loadService    = "lab.Load"
	echoMethod     = "/lab.Load/Echo"     // answers each message with itself
	floodMethod    = "/lab.Load/Flood"    // sends its request back forever
	downloadMethod = "/lab.Load/Download" // answers a size with messages of that size, forever
)

var bidirectional = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

// A loadServer is a gRPC backend for load tests.
type loadServer struct {
	address string

	// These count the calls of floodMethod and downloadMethod, whether or not their request has arrived.
	opened, ended atomic.Int32
}

// startLoadServer starts a backend that serves loadService until the test ends.
func startLoadServer(t testing.TB, options ...grpc.ServerOption) *loadServer {
	s := new(loadServer)
	handler := grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		switch method, _ := grpc.Method(stream.Context()); method {
		case echoMethod:
			for m := new(wrapperspb.BytesValue); stream.RecvMsg(m) == nil; {
				if err := stream.SendMsg(m); err != nil {
					return err
				}
			}
			return nil
		case floodMethod, downloadMethod:
			return s.sendForever(stream, method)
		default:
			return status.Error(codes.Unimplemented, "unknown method")
		}
	})
	s.address = serveGRPC(t, grpc.NewServer(append(options, handler)...))
	return s
}

// sendForever serves a call of floodMethod or downloadMethod.
func (s *loadServer) sendForever(stream grpc.ServerStream, method string) error {
	s.opened.Add(1)
	defer s.ended.Add(1)
	var err error
	response := new(wrapperspb.BytesValue)
	if method == floodMethod {
		err = stream.RecvMsg(response)
	} else {
		size := new(wrapperspb.UInt32Value)
		err = stream.RecvMsg(size)
		response.Value = make([]byte, size.GetValue())
	}
	for err == nil {
		err = stream.SendMsg(response)
	}
	return err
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
	t.Run("small requests", func(t *testing.T) {
		leaveStreamsUnread(t, downloadMethod, func(size uint32) proto.Message { return wrapperspb.UInt32(size) })
	})
	// These requests alone exceed proxy.memory, so the node ends many calls before the backend has their request.
	t.Run("large requests", func(t *testing.T) {
		leaveStreamsUnread(t, floodMethod, func(size uint32) proto.Message { return wrapperspb.Bytes(make([]byte, size)) })
	})
}

// leaveStreamsUnread runs one case of TestClientThatNeverReads. request returns the message that makes the method send
// responses of the given size.
func leaveStreamsUnread(t *testing.T, method string, request func(size uint32) proto.Message) {
	const streams = 1000
	far, near := pair(t)
	near.run("config", "set", "proxy.memory", "100Mi")
	server := startLoadServer(t)
	address := connect(far, near, "grpc", loadService, server.address)
	ctx, cancel := context.WithTimeout(t.Context(), 5*clitest.Timeout)
	defer cancel()
	healthy, err := dialGRPC(t, address).NewStream(ctx, bidirectional, echoMethod)
	if err != nil {
		t.Fatal(err)
	}
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	echoUntil := func(what string, done func() bool) {
		t.Helper()
		for m := wrapperspb.Bytes(make([]byte, 100)); ; <-ticker.C {
			wasDone := done() // checked first, so that one more echo follows
			if err := errors.Join(healthy.SendMsg(m), healthy.RecvMsg(m)); err != nil {
				t.Fatalf("another client's stream failed while waiting until %s (%d unread streams opened, %d ended): %v",
					what, server.opened.Load(), server.ended.Load(), err)
			}
			if wasDone {
				return
			}
		}
	}

	// All streams reach the backend before any request is sent, because the node may then close their connection. The
	// backend could not count a call that ended before it arrived.
	stuck := dialGRPC(t, address, grpc.WithStaticStreamWindowSize(64<<10))
	unread := make([]grpc.ClientStream, streams)
	for i := range unread {
		unread[i], err = stuck.NewStream(ctx, bidirectional, method)
		if err != nil {
			t.Fatal(err)
		}
	}
	echoUntil("all streams have reached the backend", func() bool { return server.opened.Load() == streams })

	sizes := []uint32{32 << 10, 256 << 10}
	for i, s := range unread {
		_ = s.SendMsg(request(sizes[i%len(sizes)])) // fails if the node has ended the call
	}
	echoUntil("the node has ended a tenth of the unread streams", func() bool { return server.ended.Load() >= streams/10 })
	echoUntil("an event reports the limit", func() bool {
		return strings.Contains(near.run("events", "-o", "jsonl"), `"kind":"overloaded"`)
	})
	t.Logf("peak memory: %d MiB on the forward's node, %d MiB on the route's", near.peakMemory(), far.peakMemory())
	if peak := near.peakMemory(); peak > 450 && !testenv.Race {
		t.Errorf("the node used %d MiB, want at most 450", peak)
	}
}
