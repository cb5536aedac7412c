package proxy

import (
	"context"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/chans"
)

// resetSize is at least the limit on headers that any node announces for application calls.
const resetSize = 32 << 10

// A responseStream is the provider's end of a tunnel. gRPC sends a status only after the queued messages, which wait
// for as long as the caller does not read. A responseStream therefore tracks that queue, and can bypass it with a
// reset.
type responseStream struct {
	grpc.ServerStream
	queued queueMark
}

// A queueMark is an empty buffer at the end of each message. gRPC frees it once it has written the message.
type queueMark struct {
	mem.SliceBuffer
	references atomic.Int32
	freed      chan struct{}
}

func (m *queueMark) Ref() { m.references.Add(1) }

func (m *queueMark) Free() {
	if m.references.Add(-1) == 0 {
		chans.TrySend(m.freed, struct{}{})
	}
}

// wait blocks until gRPC has written all messages with the mark, or ctx has ended.
func (m *queueMark) wait(ctx context.Context) {
	for m.references.Load() > 0 {
		select {
		case <-m.freed:
		case <-ctx.Done():
			return
		}
	}
}

func newResponseStream(in grpc.ServerStream) *responseStream {
	return &responseStream{ServerStream: in, queued: queueMark{freed: make(chan struct{}, 1)}}
}

// SendMsg sends a frame, which the caller must still free.
func (s *responseStream) SendMsg(m any) error {
	return s.ServerStream.SendMsg(&frame{data: append(m.(*frame).data, &s.queued)})
}

// flush blocks until gRPC has written all messages, or the stream has ended.
func (s *responseStream) flush() { s.queued.wait(s.Context()) }

// reset drops the queued messages and sends RST_STREAM. gRPC has no API for that, but a server resets a stream whose
// trailers exceed the client's limit, so reset sets an oversized trailer.
func (s *responseStream) reset(abort func(*status.Status)) {
	s.SetTrailer(metadata.Pairs(reservedPrefix+"reset", strings.Repeat("0", resetSize)))
	abort(status.New(codes.Aborted, "the connection was reset"))
}

// wasReset reports whether a caller's stream has ended because of [responseStream.reset].
func wasReset(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Internal && strings.Contains(s.Message(), "RST_STREAM")
}
