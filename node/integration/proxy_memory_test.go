package integration

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// An embedded node ends no connection for lack of memory just because its program's own heap exceeds proxy.memory, even
// while 100 connections hold data that the program has not read yet.
func TestSlowReadersOfAnEmbeddedNodeGetEverything(t *testing.T) {
	testenv.Medium(t)
	const memory = 64 << 20
	programHeap := make([]byte, memory)
	body := make([]byte, testenv.ByTier(256<<10, 1<<20, 1<<20))
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	runNetwork(t, 25*time.Millisecond, func(nw *testNetwork) {
		limitMemory := func(tn *testNode) { tn.cfg.Proxy.Memory = memory }
		server := nw.startFounder(limitMemory)
		client := nw.joinServer(1, server, limitMemory)
		nw.waitFor(10*time.Second, "the server is available", func() bool { return len(client.Order()) == 1 })
		l := testutil.Must(server.Listen("files", node.Allow("*")))
		var readers []net.Conn
		var writers sync.WaitGroup
		for i := range 100 {
			reader, writer := client.connect(l.Addr().String(), l)
			if i%2 == 0 { // half of the connections send from the client to the server
				reader, writer = writer, reader
			}
			readers = append(readers, reader)
			writers.Go(func() { _, _ = writer.Write(body); _ = writer.Close() })
		}
		synctest.Sleep(3 * time.Second)
		for i, reader := range readers { // one at a time, so none may depend on memory that a later one holds
			if got, err := io.ReadAll(reader); err != nil || !bytes.Equal(got, body) {
				t.Errorf("reader %d got %d bytes: %v", i, len(got), err)
			}
			_ = reader.Close()
		}
		writers.Wait()
		stopAll([]*testNode{client, server})
	})
	runtime.KeepAlive(programHeap)
}

// If the caller's node, the provider's node or both have no memory for a whole message, they pass it on in pieces. The
// limit proxy.max_message still applies.
func TestLargeMessagesWhileMemoryIsScarce(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		const exhausted = 1 << 40 // queueing this many bytes uses up a node's budget
		request := strings.Repeat("0123456789", 40_000)
		for _, scarce := range [][]*testNode{{p.own}, {p.far}, {p.own, p.far}} {
			for _, tn := range scarce {
				tn.parts.Services.Calls.Budget().Queue(exhausted)
			}
			for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
				if got, err := ask(p.t.Context(), p.conn, say, request, options...); err != nil || got != "you said "+request {
					t.Errorf("echo of a large request: got %d bytes, %v", len(got), err)
				}
			}
			for _, tn := range scarce {
				tn.parts.Services.Calls.Budget().Queue(-exhausted)
			}
		}

		// The limit is 4 MiB. The backend's prefix pushes the response to the smaller request over it.
		p.own.parts.Services.Calls.Budget().Queue(exhausted)
		p.far.parts.Services.Calls.Budget().Queue(exhausted)
		for what, size := range map[string]int{"request": 4 << 20, "response": 4<<20 - 8} {
			_, err := ask(p.t.Context(), p.conn, say, strings.Repeat("x", size), grpc.MaxCallRecvMsgSize(8<<20))
			p.expectCode("too large a "+what, err, codes.ResourceExhausted)
			expectContains(t, what, fmt.Sprint(err), "proxy.max_message")
		}
	})
}

// Calls release their share of the memory budget once they have ended or are idle. A request that needs most of the budget
// for messages can therefore still be repeated at another provider.
func TestIdleCallsLeaveTheBudgetFree(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const memory = 32 << 20
		stopped, running := nw.backend(), nw.backend()
		first := nw.startFounder(routing(stopped))
		caller := nw.joinClient(2, first, forwarding, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Standalone = true }
		})
		budget := caller.parts.Services.Calls.Budget()
		budget.SetMemory(memory) // as in a container with twice that
		nw.waitFor(10*time.Second, "the caller finds the service", func() bool { return len(caller.Serving(backendName)) == 1 })
		conn := nw.dialForward(caller.Info().Forwards[0])
		ctx, cancel := context.WithCancel(context.Background())
		// Messages may use an eighth of the memory. expectFree checks that all but 8 KiB of that is free.
		expectFree := func(after string) {
			nw.advance(time.Second)
			if !budget.Fits(memory/8 - 8<<10) {
				t.Errorf("memory stays reserved after %s", after)
			}
		}
		testutil.Must(ask(ctx, conn, say, strings.Repeat("x", 300<<10), grpc.UseCompressor(gzip.Name)))
		expectFree("a compressed response")

		open := testutil.Must(conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, talk))
		testutil.NoError(t, open.SendMsg(text(strings.Repeat("x", 300<<10))))
		testutil.NoError(t, open.RecvMsg(text("")))
		nw.advance(time.Second)
		if !budget.Fits(memory/8 - 308<<10) {
			t.Error("an idle stream has reserved more than its last request")
		}
		cancel()
		expectFree("the end of a stream")

		// The first backend stops, so a large request that goes there must be repeated at the second provider.
		second := nw.joinServer(1, first, routing(running))
		nw.waitFor(20*time.Second, "the caller finds both providers", func() bool { return len(caller.Serving(backendName)) == 2 })
		stopped.close()
		nw.advance(time.Millisecond)
		for range 3 {
			_, err := ask(context.Background(), conn, say, strings.Repeat("x", 3<<20))
			nw.expectCode("a large request", err, codes.OK)
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, second, first})
		running.close()
	})
}
