package grpcx

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

func TestThisVersionOfGRPCIsSupported(t *testing.T) {
	if err := CheckVersion(); err != nil {
		t.Error(err)
	}
}

// A hiddenStream imitates a version of gRPC that has other private fields.
type hiddenStream struct{ grpc.ClientStream }

// A headerlessStream imitates a version that still has the header field of a prepared message, but ignores it.
type headerlessStream struct{ grpc.ClientStream }

func (s headerlessStream) Unwrap() grpc.ClientStream { return s.ClientStream }

func (s headerlessStream) SendMsg(m any) error {
	if prepared, ok := m.(*grpc.PreparedMsg); ok {
		_, data, _, _ := preparedFields(prepared)
		m = new(raw(data.Materialize()))
	}
	return s.ClientStream.SendMsg(m)
}

// A fixedStream imitates a version that still has the fields of a window, but does not announce their changes.
type fixedStream struct{ grpc.ClientStream }

func (s fixedStream) Unwrap() grpc.ClientStream { return s.ClientStream }

func (s fixedStream) RecvMsg(m any) error {
	window := inFlowOf((*clientParser(s)).(*hook).stream)
	window.resize(minWindow - int64(*window.limit))
	return s.ClientStream.RecvMsg(m)
}

func TestSelfTestDetectsOtherBehavior(t *testing.T) {
	for name, c := range map[string]struct {
		wrap        func(grpc.ClientStream) grpc.ClientStream
		piecesWork  bool
		wantMessage string
	}{
		"missing field":  {func(s grpc.ClientStream) grpc.ClientStream { return hiddenStream{s} }, false, "field is missing"},
		"ignored header": {func(s grpc.ClientStream) grpc.ClientStream { return headerlessStream{s} }, false, "was not split"},
		"fixed window":   {func(s grpc.ClientStream) grpc.ClientStream { return fixedStream{s} }, true, "did not grow"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				got := testSupport(grpc.WithChainStreamInterceptor(func(
					ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
				) (grpc.ClientStream, error) {
					s, err := open(ctx, desc, conn, method, options...)
					return c.wrap(s), err
				}))
				if (got.pieces == nil) != c.piecesWork || got.windows == nil {
					t.Fatalf("got %+v, want an error for windows, and working pieces=%t", got, c.piecesWork)
				}
				if message := got.err().Error(); !strings.Contains(message, c.wantMessage) || !strings.Contains(message, grpc.Version) {
					t.Errorf("got %q, want gRPC's version and %q", message, c.wantMessage)
				}
			})
		})
	}
}

// Streams leave the fields alone that have failed their test, and still carry all data.
func TestStreamsDoWithoutWhatHasFailed(t *testing.T) {
	original := supported
	defer func() { supported = original }()
	failure := errors.New("failed")
	for _, result := range []support{{windows: failure}, {pieces: failure, windows: failure}} {
		supported = func() support { return result }
		testutil.Bubble(t, func(t *testing.T) {
			b := NewBudget(0)
			data := content[:4<<20]
			newLink(t, b, 100*time.Millisecond).transfer(false, sendAll(data, func() int { return 1 << 20 }), func(s stream, r *WindowReader) {
				r.SplitAbove(pieceSize)
				receiveAll(t, s, data, func(raw) {
					split := r.Piece() != Piece{}
					_, known := r.Unread()
					if split != (result.pieces == nil) || known || b.growth.Load() != 0 {
						t.Fatalf("with %+v: split=%t, unread known=%t, growth=%d", result, split, known, b.growth.Load())
					}
				})
			})
		})
	}
}

// BenchmarkSelfTest measures what the tests add to the start of a process.
func BenchmarkSelfTest(b *testing.B) {
	for b.Loop() {
		if err := testSupport().err(); err != nil {
			b.Fatal(err)
		}
	}
}
