package services

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// applicationTarget is how the target of a program's connection to an application begins.
const applicationTarget = upstream.Scheme + ":///" + config.ProtocolGRPCApp + "/"

// pathFor returns the path of a program's call between nodes. A call to an application starts with the application's
// name. The target is read for each call, because the options of Node.DialOptions serve any target.
func pathFor(cc *grpc.ClientConn, method string) string {
	rest, isApplication := strings.CutPrefix(cc.Target(), applicationTarget)
	if !isApplication {
		return method
	}
	name, _, _ := strings.Cut(rest, "?")
	return "/" + name + "/" + strings.TrimPrefix(method, "/")
}

// prefixUnary is the interceptor that applies pathFor to unary calls.
func prefixUnary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(ctx, pathFor(cc, method), req, reply, cc, opts...)
}

// prefixStream is like prefixUnary for streams.
func prefixStream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(ctx, desc, cc, pathFor(cc, method), opts...)
}
