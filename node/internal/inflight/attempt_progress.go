package inflight

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/base"
)

// progress is how far an attempt has got. It starts over if gRPC retries the call by itself.
type progress struct {
	handed atomic.Bool
	heard  atomic.Bool
	ended  atomic.Bool
	unsent atomic.Bool
	plain  atomic.Bool

	encoding atomic.Pointer[string] // of the response; nil if it has none

	// header, if not nil, gets a value once the response's header is recorded. gRPC returns the header to
	// the caller before it reports it here.
	header chan struct{}
}

// Handed reports whether the request headers were handed to a connection.
func (a *Attempt) Handed() bool { return a.handed.Load() }

// Heard reports whether headers or trailers have arrived.
func (a *Attempt) Heard() bool { return a.heard.Load() }

// Ended reports whether trailers have arrived.
func (a *Attempt) Ended() bool { return a.ended.Load() }

// Unsent reports whether a node has answered with the trailer [Unsent].
func (a *Attempt) Unsent() bool { return a.unsent.Load() }

// Uncompressed reports whether the latest message of the response is not compressed.
func (a *Attempt) Uncompressed() bool { return a.plain.Load() }

// WatchEncoding must precede a call for which [Attempt.ResponseEncoding] is needed.
func (a *Attempt) WatchEncoding() { a.header = make(chan struct{}, 1) }

// ResponseEncoding returns the encoding of a response whose header has arrived, or "" if it has none. It blocks until
// that is recorded.
func (a *Attempt) ResponseEncoding(ctx context.Context) string {
	if a.handed.Load() && !a.heard.Load() { // a connection without the stats handler sets neither
		select {
		case <-a.header:
		case <-ctx.Done():
		}
	}
	if name := a.encoding.Load(); name != nil {
		return *name
	}
	return ""
}

// StatsHandler records the progress of attempts, so every connection for them needs it. It ignores other calls.
type StatsHandler struct{}

// HandleRPC records the progress of an attempt.
func (StatsHandler) HandleRPC(ctx context.Context, event stats.RPCStats) {
	a := AttemptFrom(ctx)
	if a == nil {
		return
	}

	switch event := event.(type) {
	case *stats.Begin: // gRPC starts an attempt, perhaps a retry
		a.handed.Store(false)
		a.heard.Store(false)
		a.ended.Store(false)
		a.unsent.Store(false)
		a.Requests.Store(0)
	case *stats.OutHeader:
		a.handed.Store(true)
	case *stats.InHeader:
		if event.Compression != "" && event.Compression != encoding.Identity {
			a.encoding.Store(&event.Compression)
		}
		a.noteAnswer()
		base.TrySend(a.header, struct{}{})
	case *stats.OutPayload:
		a.Sent(event.Length)
	case *stats.InPayload:
		a.Received(event.Length)
		a.plain.Store(event.CompressedLength == event.Length)
	case *stats.InTrailer:
		a.unsent.Store(!a.Backend && IsUnsent(event.Trailer)) // only a node is believed
		a.ended.Store(true)
		a.noteAnswer()
	}
}

// TagRPC does nothing.
func (StatsHandler) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// TagConn does nothing.
func (StatsHandler) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn does nothing.
func (StatsHandler) HandleConn(context.Context, stats.ConnStats) {}

// noteAnswer records that headers or trailers have arrived.
func (a *Attempt) noteAnswer() {
	isFirst := !a.heard.Swap(true)
	if isFirst && !a.Unsent() && a.Forward != nil {
		a.Forward.PathWorks()
	}
}

// Sent records a request message of the given size.
func (a *Attempt) Sent(size int) {
	if a.Tunnel && size == 0 {
		a.ClientClosed.Store(true)
	} else {
		a.Requests.Add(1)
	}
}

// Received records a response message of the given size.
func (a *Attempt) Received(size int) {
	if a.Tunnel && size == 0 {
		a.BackendClosedFirst.Store(!a.ClientClosed.Load())
	} else {
		a.Responses.Add(1)
		a.Responded()
	}
}
