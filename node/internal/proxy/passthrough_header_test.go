package proxy

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// answeredCall is an outbound call whose response header has arrived.
type answeredCall struct{ grpc.ClientStream }

func (answeredCall) Header() (metadata.MD, error) { return metadata.MD{}, nil }

// headerRecorder is an inbound call that ends when its response header is sent.
type headerRecorder struct {
	grpc.ServerStream
	sent bool
}

func (*headerRecorder) Context() context.Context { return context.Background() }

func (h *headerRecorder) SendHeader(metadata.MD) error {
	h.sent = true
	return io.EOF
}

// gRPC returns a response header to the caller before it reports the header's compression to the stats handler. The
// passthrough must wait for that report before it passes the header on.
func TestResponseHeaderWaitsForItsCompression(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		in := new(headerRecorder)
		seen := &inflight.Attempt{Backend: true}
		seen.WatchEncoding()
		// The request has been sent, and Header returns at once, but InHeader has not been reported yet.
		inflight.StatsHandler{}.HandleRPC(inflight.WithAttempt(t.Context(), seen), &stats.OutHeader{})
		go newPassthrough(in, new(inflight.Call), "/test.Service/Method", limits{maxMessage: 1}).passResponse(answeredCall{}, nil, seen)
		synctest.Wait()
		if in.sent {
			t.Error("the header was passed on before gRPC reported its compression")
		}
		inflight.StatsHandler{}.HandleRPC(inflight.WithAttempt(t.Context(), seen), &stats.InHeader{Compression: "gzip"})
		synctest.Wait()
		if !in.sent {
			t.Error("the header was not passed on")
		}
	})
}
