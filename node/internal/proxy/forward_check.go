package proxy

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/health"
)

// Check tests the path of a forward from [Forwards.Status], and updates its remembered failure. For
// any other rule, it tests the path that such a forward would have.
func (f *Forwards) Check(ctx context.Context, rule config.Rule) []health.Check {
	for _, e := range *f.entries.Load() {
		if up := e.upstreams.Current(); up.Rule == rule {
			if failure := e.port.failure(); failure != nil {
				return *failure
			}
			if e.port.members != nil {
				return e.port.members.check(ctx, e.forward)
			}
			return up.Check(ctx)
		}
	}

	up := upstream.New(f.config.upstream(), rule, nil)
	defer up.Close()
	for _, e := range *f.entries.Load() {
		up.Borrow(e.upstreams.Current())
	}
	return up.Check(ctx)
}

// Refusals returns a check for each limit because of which gRPC has recently refused a request to a forward from
// [Forwards.Status]. They are no failure of the path, because other calls pass.
func (f *Forwards) Refusals(rule config.Rule) []health.Check {
	for _, e := range *f.entries.Load() {
		if e.upstreams.Current().Rule == rule {
			return e.limits.refusals.checks()
		}
	}
	return nil
}

// probe makes the call that tests a path, and returns nil if the provider accepts it.
func probe(ctx context.Context, conn *grpc.ClientConn, service, protocol string, origin upstream.Origin) error {
	value := backgroundValue
	if origin == upstream.ByOperator {
		value = requestedValue
	}
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, metadata.Pairs(checkKey, value)))
	defer cancel()

	method := checkMethod(service, protocol == config.ProtocolGRPCApp)
	if protocol == config.ProtocolTCP {
		method = tunnelMethod(service, false)
	}
	out, err := conn.NewStream(ctx, bidiStream, method, rawCodec)
	if err != nil {
		return err
	}

	// The provider answers with only a status.
	_ = out.CloseSend() // RecvMsg reports any error
	for f := new(frame); err == nil; f.free() {
		err = out.RecvMsg(f)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
