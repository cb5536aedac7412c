package proxy

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// paceEvery is how many bytes a stream passes to gRPC between two waits, so that small messages still share a write.
const paceEvery = 16 << 10

// maxRequestWait limits one wait of a tunnel at its forward. The context of a client stream outlives a broken connection
// until the responses are read, so only the next SendMsg shows the failure to a client that writes before it reads.
const maxRequestWait = 15 * time.Second

// A pacer keeps gRPC's write queue for one stream short while memory is scarce.
//
// SendMsg blocks only once 64 KiB are queued, and by then the passthrough has read yet another message. Together, that is
// up to twice the smallest window, and a call through the node's own route pays it in both passthroughs. Queued responses
// also outlive their call. A passthrough that waits for the write instead leaves the data with the sender.
type pacer struct {
	call     *inflight.Call
	unmarked int              // bytes since the last mark
	queued   *grpcx.QueueMark // nil until the first mark
}

// mark reports whether the caller must wait after it has sent and freed f. If so, it adds a mark to f.
func (p *pacer) mark(f *frame) bool {
	p.unmarked = min(p.unmarked+f.data.Len()+frameOverhead, paceEvery)
	if p.unmarked < paceEvery || p.call.MayQueue() {
		return false
	}

	if p.queued == nil {
		p.queued = grpcx.NewQueueMark()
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
	p.queued.Wait(ctx)
}

// send sends a frame of a tunnel, which the caller must still free. It shows the tracker when the tunnel stalls.
func (p *pacer) send(ctx context.Context, to messageStream, d inflight.Direction, f frame) error {
	f.data.Ref()
	size := f.data.Len()
	marked := p.mark(&f)

	p.call.Sending(d, size)
	err := to.SendMsg(&f)
	p.call.Sent(d)
	f.free()

	if !marked || err != nil {
		return err
	}

	if d == inflight.Request {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxRequestWait)
		defer cancel()
	}
	p.wait(ctx, d, size)
	return nil
}

// pacedResponses is the stream of a tunnel at its route.
type pacedResponses struct {
	grpc.ServerStream
	pace pacer
}

func (s *pacedResponses) SendMsg(m any) error {
	return s.pace.send(s.Context(), s.ServerStream, inflight.Response, *m.(*frame))
}

// pacedRequests is the stream of a tunnel at its forward.
type pacedRequests struct {
	grpc.ClientStream
	pace pacer
}

func (s *pacedRequests) SendMsg(m any) error {
	return s.pace.send(s.Context(), s.ClientStream, inflight.Request, *m.(*frame))
}
