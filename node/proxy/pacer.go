package proxy

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// paceEvery is how many bytes a stream passes to gRPC between two waits, so that small messages still share a write.
const paceEvery = 16 << 10

// A pacer keeps gRPC's write queue for one stream short while memory is scarce.
//
// SendMsg blocks only once 64 KiB are queued, and by then the relay has read yet another message. Together, that is up to
// twice the smallest window, and a call through the node's own route pays it in both relays. Queued responses also outlive
// their call. A relay that waits for the write instead leaves the data with the sender.
type pacer struct {
	call     *inflight.Call
	unmarked int        // bytes since the last mark
	queued   *queueMark // nil until the first mark
}

// mark reports whether the caller must wait after it has sent and freed f. If so, it adds a queueMark to f.
func (p *pacer) mark(f *frame) bool {
	p.unmarked = min(p.unmarked+f.data.Len()+frameOverhead, paceEvery)
	if p.unmarked < paceEvery || p.call.MayQueue() {
		return false
	}

	if p.queued == nil {
		p.queued = &queueMark{freed: make(chan struct{}, 1)}
	}
	p.unmarked = 0
	p.queued.Ref() // f.free releases it
	f.data = append(slices.Clip(f.data), p.queued)
	return true
}

// wait blocks until gRPC has written the marked frame, or ctx has ended. Meanwhile, the call counts as sending. held is
// the size of the frame, or 0 if it counts as backlog already.
func (p *pacer) wait(ctx context.Context, d inflight.Direction, held int) {
	p.call.Sending(d, held)
	defer p.call.Sent(d)
	for p.queued.references.Load() > 0 {
		select {
		case <-p.queued.freed:
		case <-ctx.Done():
			return
		}
	}
}

// A pacedStream is the stream of a tunnel at its route. It paces the responses, and shows the tracker when they stall.
type pacedStream struct {
	grpc.ServerStream
	pace pacer
}

// SendMsg sends a frame, which the caller must still free.
func (s *pacedStream) SendMsg(m any) error {
	f := *m.(*frame)
	f.data.Ref()
	size := f.data.Len()
	marked := s.pace.mark(&f)

	s.pace.call.Sending(inflight.Response, size)
	err := s.ServerStream.SendMsg(&f)
	s.pace.call.Sent(inflight.Response)
	f.free()

	if marked && err == nil {
		s.pace.wait(s.Context(), inflight.Response, size)
	}
	return err
}
