package admin

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/proto/reason"
)

// statusCodes maps errors to the codes that callers branch on. The first match wins, because an
// error can wrap several: one of a token's addresses may refuse while another does not respond, and
// a dial that timed out also wraps a context error.
var statusCodes = []struct {
	is   error
	code codes.Code
}{
	{base.ErrCut, codes.Aborted},
	{core.ErrInvalid, codes.InvalidArgument},
	{core.ErrNoNetwork, codes.FailedPrecondition},
	{core.ErrHasNetwork, codes.FailedPrecondition},
	{records.ErrNoToken, codes.NotFound},
	{gossip.ErrNoPeer, codes.NotFound},
	{core.ErrNoTag, codes.NotFound},
	{gossip.ErrNotAbove, codes.PermissionDenied},
	{core.ErrRefused, codes.PermissionDenied},
	{core.ErrUnreachable, codes.Unavailable},
	{core.ErrBusy, codes.ResourceExhausted},
	{fanout.ErrQuery, codes.InvalidArgument},
	{fanout.ErrBusy, codes.ResourceExhausted},
	{context.Canceled, codes.Canceled},
	{context.DeadlineExceeded, codes.DeadlineExceeded},
}

// statusOf converts an error to a gRPC status that keeps the error's full text. A peerStatus is passed on
// unchanged. The interceptors apply it to the result of every call.
func statusOf(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[peerStatus](err); ok {
		return e.error
	}
	for _, s := range statusCodes {
		if errors.Is(err, s.is) {
			return withReasons(grpcx.RefusalStatus(s.code, err.Error(), err), err)
		}
	}
	return withReasons(status.Error(codes.Unknown, err.Error()), err)
}

// requestReasons lists the reasons that a status carries. An error can have several, such as one per address.
var requestReasons = []reason.Code{reason.Proxy, reason.NoIPv4, reason.NAT64, reason.TokenRejected, reason.OldRelease, reason.Stopped}

// withReasons adds the reasons of cause to the details of a status error.
func withReasons(reply, cause error) error {
	s := status.Convert(reply)
	for _, code := range requestReasons {
		if !errors.Is(cause, code) {
			continue
		}
		if detailed, err := s.WithDetails(&errdetails.ErrorInfo{Domain: core.ReasonDomain, Reason: string(code)}); err == nil {
			s = detailed
		}
	}
	return s.Err()
}

// An invalid is an error that matches ErrInvalid but has its own text.
type invalid struct{ error }

func (i invalid) Unwrap() []error { return []error{core.ErrInvalid, i.error} }

func invalidf(format string, args ...any) error { return invalid{fmt.Errorf(format, args...)} }

// guardCall returns an interceptor that converts errors to statuses and recovers from panics, so
// that a panic fails only one call.
func guardCall(r *base.Recoverer) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
		defer hidePanic(&err)
		defer r.Catch(info.FullMethod, &err)
		reply, err = handle(ctx, req)
		return reply, statusOf(err)
	}
}

// guardStream is guardCall for streams.
func guardStream(r *base.Recoverer) grpc.StreamServerInterceptor {
	return func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
		defer hidePanic(&err)
		defer r.Catch(info.FullMethod, &err)
		return statusOf(handle(srv, stream))
	}
}

// hidePanic replaces the error of a recovered panic with a generic status.
func hidePanic(err *error) {
	if _, panicked := errors.AsType[*base.PanicError](*err); panicked {
		*err = status.Error(codes.Internal, "internal error; see the node's log for details")
	}
}
