package grpcx

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/test/bufconn"

	"github.com/g2g-net/g2g/node/internal/base"
)

// A program chooses its own version of gRPC, in which a private field may be missing or have another meaning. This
// file therefore tries the fields on a stream in memory before any real stream relies on them. A node starts even
// if they fail, because membership and most calls do not need them.

// A support says which uses of gRPC's private fields have failed their test. Streams do without those.
type support struct {
	pieces  error // passing a message on in pieces, or compressed
	windows error // resizing a window
}

// supported returns the result of the tests, which run at its first call.
var supported = sync.OnceValue(func() support { return testSupport() })

// CheckVersion returns an error that says what is degraded if the program's version of gRPC does not behave as this package
// needs. The first call in a process runs the tests, which take milliseconds unless they fail.
func CheckVersion() error { return supported().err() }

func (s support) err() error {
	const slow = "streams from distant peers are slow"
	switch {
	case s.pieces != nil:
		return fmt.Errorf("with grpc-go %s, %s, large messages need more memory, and large or compressed grpc-app calls fail (%w)",
			grpc.Version, slow, s.pieces)
	case s.windows != nil:
		return fmt.Errorf("with grpc-go %s, %s (%w)", grpc.Version, slow, s.windows)
	}
	return nil
}

// testSupport runs the tests. The package's own tests pass options that imitate another version of gRPC.
func testSupport(options ...grpc.DialOption) support {
	if err := runTest(testPieces, options); err != nil {
		return support{pieces: err, windows: err} // no WindowReader is attached, so none resizes a window
	}
	return support{windows: runTest(testWindows, options)}
}

var errNoField = errors.New("a private field is missing or has changed")

// A streamTest checks one direction of a stream.
type streamTest func(ctx context.Context, from, to streamEnd) error

// testPieces sends a compressed message in two pieces, and expects the same two pieces to arrive.
func testPieces(_ context.Context, from, to streamEnd) error {
	if _, _, _, ok := preparedFields(new(grpc.PreparedMsg)); !ok || !to.reader.attached.Load() {
		return errNoField
	}
	to.reader.SplitAbove(pieceSize)
	to.reader.KeepCompressed()
	for i, data := range []raw{bytes.Repeat([]byte{1}, pieceSize), {2}} {
		piece := Piece{Total: pieceSize + 1, first: i == 0, compressed: true}
		if err := from.SendMsg(piece.Prepare(mem.BufferSlice{mem.SliceBuffer(data)})); err != nil {
			return err
		}
		if err := to.expect(data); err != nil {
			return err
		}
		if to.reader.Piece() != piece {
			return errors.New("a message was not split")
		}
	}
	return nil
}

// testWindows grows a window, and expects more data than the initial window to arrive while nothing is read.
func testWindows(ctx context.Context, from, to streamEnd) error {
	const growth = 4 * minWindow
	window := inFlowOf(to.reader.stream)
	if window.resize(growth) != growth {
		return errNoField
	}
	if err := passOne(from, to); err != nil { // gRPC announces the window at its next read
		return err
	}
	// The second send waits until most of the first is written, so the loop below rarely has to.
	large, small := make(raw, growth), raw{1}
	if err := errors.Join(from.SendMsg(&large), from.SendMsg(&small)); err != nil {
		return errors.New("a window did not grow")
	}
	for unread, _ := window.unread(); unread <= minWindow; unread, _ = window.unread() {
		if ctx.Err() != nil {
			return errors.New("a window's unread data was not counted")
		}
		base.Sleep(ctx, time.Millisecond)
	}
	if err := to.expect(large); err != nil {
		return err
	}
	return to.expect(small)
}

// runTest runs a test, and repeats it once if it fails, because a pause of the process can make it time out.
func runTest(test streamTest, options []grpc.DialOption) error {
	if runOnNewStream(test, options) == nil {
		return nil
	}
	return runOnNewStream(test, options)
}

// runOnNewStream runs a test in both directions of a stream between a new client and server.
func runOnNewStream(test streamTest, options []grpc.DialOption) error {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	p := &path{budget: NewBudget(0), limit: minWindow} // with this limit, only the test resizes a window

	accepted := make(chan streamEnd, 1)
	handOver := func(_ any, in grpc.ServerStream) error {
		accepted <- streamEnd{in, InboundReader(in.Context())}
		<-ctx.Done() // the test uses the stream until then
		return nil
	}
	server := grpc.NewServer(append(p.serverOptions(), grpc.ForceServerCodecV2(Codec{}), grpc.UnknownServiceHandler(handOver))...)
	defer server.Stop()
	listener := bufconn.Listen(16 << 10)
	go func() { _ = server.Serve(listener) }() // it ends with Stop

	own := append(p.dialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
	)
	conn, err := grpc.NewClient("passthrough:///selftest", append(own, options...)...)
	if err != nil {
		return err
	}
	defer conn.Close()
	reader, readerOption := OutboundReader()
	out, err := conn.NewStream(ctx, bidirectional, "/g2g.SelfTest/Stream", readerOption, grpc.ForceCodecV2(Codec{}))
	if err != nil {
		return err
	}
	select {
	case serverEnd := <-accepted:
		return runBothWays(ctx, test, streamEnd{out, reader}, serverEnd)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func runBothWays(ctx context.Context, test streamTest, client, server streamEnd) error {
	if err := passOne(server, client); err != nil { // a client attaches its reader at the first response
		return err
	}
	if err := test(ctx, client, server); err != nil {
		return err
	}
	return test(ctx, server, client)
}

var bidirectional = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

// A stream is either end of a gRPC stream.
type stream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// A streamEnd is a stream with the reader of what arrives on it.
type streamEnd struct {
	stream
	reader *WindowReader
}

// expect receives one message or piece, and fails unless it has the given bytes.
func (e streamEnd) expect(want raw) error {
	var got raw
	if err := e.RecvMsg(&got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return errors.New("a message arrived changed")
	}
	return nil
}

// passOne sends and receives one small message.
func passOne(from, to streamEnd) error {
	m := raw{1}
	if err := from.SendMsg(&m); err != nil {
		return err
	}
	return to.expect(m)
}

// A raw is a message that is sent as it is.
type raw []byte

func (m *raw) Encode() (mem.BufferSlice, error) { return mem.BufferSlice{mem.SliceBuffer(*m)}, nil }

func (m *raw) Decode(data mem.BufferSlice) error {
	*m = data.Materialize()
	return nil
}
