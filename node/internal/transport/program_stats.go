package transport

import (
	"context"

	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// programStats passes only the calls of an application's methods to its stats handler, and recovers
// from the handler's panics. It reports no connections, because they may carry gossip or routes.
type programStats struct {
	services  Services
	recoverer recoverer
}

type observedKey struct{}

// TagRPC passes a call of an application's method to the stats handler, and marks its context for HandleRPC.
func (p programStats) TagRPC(ctx context.Context, info *stats.RPCTagInfo) (tagged context.Context) {
	if !p.services.methods[info.FullMethodName] {
		return ctx
	}
	tagged = ctx //nolint:wastedassign // the result after a panic
	defer p.recoverer.Catch("Options.StatsHandler", new(error))
	return context.WithValue(p.services.Stats.TagRPC(ctx, info), observedKey{}, true)
}

// HandleRPC passes on the events of the calls that TagRPC has marked. It unwraps payloads, so that the handler sees the
// application's own messages.
func (p programStats) HandleRPC(ctx context.Context, event stats.RPCStats) {
	if ctx.Value(observedKey{}) == nil {
		return
	}
	defer p.recoverer.Catch("Options.StatsHandler", new(error))
	if in, ok := event.(*stats.InPayload); ok {
		in.Payload = in.Payload.(grpcx.ProgramMessage).Message
	} else if out, ok := event.(*stats.OutPayload); ok {
		if m, ok := out.Payload.(grpcx.ProgramMessage); ok {
			out.Payload = m.Message
		}
	}
	p.services.Stats.HandleRPC(ctx, event)
}

func (programStats) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (programStats) HandleConn(context.Context, stats.ConnStats) {}
