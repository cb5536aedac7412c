package proxy

import (
	"log/slog"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// A forward is one service on one local port. It outlives changes to its other settings.
type forward struct {
	service   string
	protocol  string // never empty
	rule      *inflight.Rule
	upstreams upstream.Holder
	network   Network
	limits    limits
	log       *slog.Logger
	logged    rate.Sometimes
}

// application reports whether the forward carries every service of a gRPC application.
func (f *forward) application() bool { return f.protocol == config.ProtocolGRPCApp }

// pass hands a gRPC call to a provider.
func (f *forward) pass(in grpc.ServerStream, method string) error {
	ctx := in.Context()
	client := clientOf(ctx)
	call, err := f.rule.BeginMethod(ctx, client.load, pki.Member{}, method, client.load.Aborter(ctx))
	if err != nil {
		return err
	}

	if f.application() {
		method = "/" + f.service + method
	}
	through := newPassthrough(in, call, method, f.limits)
	defer through.close()
	if size := sizeOf(through.headers) + len(method); size > maxHeaders {
		return call.End(headersTooLarge("request headers", size))
	}
	if err := through.memory.add(through.headers); err != nil {
		return call.End(err)
	}

	if client.streams.RequestsComplete() {
		through.source.readAhead()
	}
	if through.source.complete {
		through.headers[completeKey] = completeValue
	}

	through.source.keepFirst = f.upstreams.Current().Wait
	var trailer metadata.MD
	err = f.upstreams.Dispatch(ctx, f.rule, call, func(conn grpc.ClientConnInterface, seen *upstream.Attempt) (again bool, err error) {
		trailer, err = through.run(ctx, conn, &seen.Attempt, compressionFor(ctx, seen.Upstream()))
		again = seen.Unseen(err)
		if again { // the trailers of a refusal are not for the caller
			trailer = nil
		}
		return again && !through.source.settled.Load(), err
	})

	in.SetTrailer(trailer)
	return call.End(err)
}
