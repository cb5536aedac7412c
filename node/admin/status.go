package admin

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/node/internal/refusal"
	"github.com/g2g-net/g2g/node/tokens"
)

// statusCodes are what callers branch on. The first that fits counts: an error may hold several, as when one address of a
// token refused and another did not answer, and a dial that ran out of time holds a context error too.
var statusCodes = []struct {
	is   error
	code codes.Code
}{
	{ErrInvalid, codes.InvalidArgument},
	{ErrNoNetwork, codes.FailedPrecondition},
	{ErrHasNetwork, codes.FailedPrecondition},
	{tokens.ErrNoToken, codes.NotFound},
	{gossip.ErrNoPeer, codes.NotFound},
	{ErrNoTag, codes.NotFound},
	{gossip.ErrNotAbove, codes.PermissionDenied},
	{ErrRefused, codes.PermissionDenied},
	{ErrUnreachable, codes.Unavailable},
	{ErrBusy, codes.ResourceExhausted},
	{fanout.ErrQuery, codes.InvalidArgument},
	{fanout.ErrBusy, codes.ResourceExhausted},
	{context.Canceled, codes.Canceled},
	{context.DeadlineExceeded, codes.DeadlineExceeded},
}

// statusOf is the one place where errors become codes. The message is the error's full text.
func statusOf(err error) error {
	if err == nil {
		return nil
	}
	for _, s := range statusCodes {
		if errors.Is(err, s.is) {
			return refusal.Status(s.code, err.Error(), err)
		}
	}
	return status.Error(codes.Unknown, err.Error())
}

// NotMember reports whether a call failed because one node does not accept the other as a member.
// It also works on the status errors that clients of the admin API receive.
func NotMember(err error) bool {
	reason, _ := refusal.Of(err)
	return reason != refusal.None
}

// An invalid is an ErrInvalid with a text of its own.
type invalid struct{ error }

func (i invalid) Unwrap() []error { return []error{ErrInvalid, i.error} }

func invalidf(format string, args ...any) error { return invalid{fmt.Errorf(format, args...)} }

// guardCall gives every call its code. A panic costs the call that met it, not the node.
func guardCall(r *panics.Recoverer) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
		defer inside(&err)
		defer r.Catch(info.FullMethod, &err)
		reply, err = handle(ctx, req)
		return reply, statusOf(err)
	}
}

// guardStream is guardCall for streams.
func guardStream(r *panics.Recoverer) grpc.StreamServerInterceptor {
	return func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
		defer inside(&err)
		defer r.Catch(info.FullMethod, &err)
		return statusOf(handle(srv, stream))
	}
}

// inside is what a caller reads of a panic.
func inside(err *error) {
	if _, panicked := errors.AsType[*panics.Error](*err); panicked {
		*err = status.Error(codes.Internal, "internal error; see the node's log for details")
	}
}
