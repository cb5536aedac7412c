package proxy

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// refusalLife is how long g2g why shows a refusal.
const refusalLife = 10 * time.Minute

// A refusalKind is a limit that a request can hit.
type refusalKind int

const (
	refusedSize refusalKind = iota
	refusedEncoding
	refusalKinds
)

// A refusalLog records the requests of one rule that the node's gRPC server has refused by itself. The caller gets an
// error in gRPC's words, which seems to come from the backend, so only the node can name its limit. A refusalLog is safe
// for concurrent use.
type refusalLog struct {
	log     *slog.Logger
	service string

	mu     sync.Mutex
	latest [refusalKinds]struct {
		explanation string
		at, logged  time.Time
	}
}

// note records a refusal, and logs it unless one of its kind was logged in the last logEvery.
func (l *refusalLog) note(kind refusalKind, explanation string) {
	now := time.Now()
	l.mu.Lock()
	latest := &l.latest[kind]
	latest.explanation = explanation
	latest.at = now
	due := now.Sub(latest.logged) >= logEvery
	if due {
		latest.logged = now
	}
	l.mu.Unlock()

	if due {
		l.log.Warn("request hit a limit of this node", "service", l.service, "error", explanation)
	}
}

// checks returns a check for the latest refusal of each kind within refusalLife.
func (l *refusalLog) checks() (checks []health.Check) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.latest {
		if time.Since(r.at) < refusalLife {
			checks = append(checks, health.Check{Time: r.at, Cause: health.CauseProtocol, Reason: reason.NodeLimit, Message: r.explanation})
		}
	}
	return checks
}

// An encodingWatcher records the calls that the gRPC server of a port refuses because of their encoding. No handler or
// interceptor runs for those, so it must be a stats handler.
type encodingWatcher struct{ table *forwardTable }

// HandleRPC checks the encoding in the headers of a request.
func (w encodingWatcher) HandleRPC(_ context.Context, event stats.RPCStats) {
	header, ok := event.(*stats.InHeader)
	if !ok || !lacksDecompressor(header.Compression) {
		return
	}
	if f := (*w.table.Load())[serviceOf(header.FullMethod)]; f != nil {
		f.limits.refusals.note(refusedEncoding, unsupportedEncoding("request", header.Compression))
	}
}

// TagRPC does nothing.
func (encodingWatcher) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// TagConn does nothing.
func (encodingWatcher) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn does nothing.
func (encodingWatcher) HandleConn(context.Context, stats.ConnStats) {}
