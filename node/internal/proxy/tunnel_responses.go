package proxy

import (
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// resetSize is at least the limit on headers that any node announces for application calls.
const resetSize = 32 << 10

// A responseStream is the provider's end of a tunnel. gRPC sends a status only after the queued messages, which wait
// for as long as the caller does not read. A responseStream therefore tracks that queue, and can bypass it with a
// reset.
type responseStream struct {
	grpc.ServerStream
	queued *grpcx.QueueMark
}

func newResponseStream(in grpc.ServerStream) *responseStream {
	return &responseStream{ServerStream: in, queued: grpcx.NewQueueMark()}
}

// SendMsg sends a frame, which the caller must still free.
func (s *responseStream) SendMsg(m any) error {
	return s.ServerStream.SendMsg(&frame{data: append(m.(*frame).data, s.queued)})
}

// flush blocks until gRPC has written all messages, or the stream has ended.
func (s *responseStream) flush() { s.queued.Wait(s.Context()) }

// reset drops the queued messages and sends RST_STREAM. gRPC has no API for that, but a server resets a stream whose
// trailers exceed the client's limit, so reset sets an oversized trailer.
func (s *responseStream) reset(abort func(*status.Status)) {
	s.SetTrailer(metadata.Pairs(reservedPrefix+"reset", strings.Repeat("0", resetSize)))
	abort(status.New(codes.Aborted, "the connection was reset"))
}
