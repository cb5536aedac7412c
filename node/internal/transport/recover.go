package transport

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
)

// recoverer turns a handler's panic into an error, so that a peer's input cannot crash the node.
type recoverer struct{ *base.Recoverer }

func (r recoverer) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (_ any, err error) {
	defer r.Catch(info.FullMethod, &err)
	reply, err := handler(ctx, request)
	return reply, toStatus(err)
}

func (r recoverer) stream(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer r.Catch(info.FullMethod, &err)
	return toStatus(handler(server, s))
}

// toStatus converts a handler's error to a status, as gRPC would later. Doing it here means that a
// panic in the Error method, as with a typed nil pointer, is still recovered.
func toStatus(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.FromContextError(err).Err()
}
