package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A command is a call of the admin API that ends by itself. A restart waits for it, and counts it if it has to cut it.

// methodPrefix is the prefix of the full name of each method.
var methodPrefix = "/" + adminpb.Admin_ServiceDesc.ServiceName + "/"

// isCommand reports whether a method is a command. The others last for as long as their clients want, and the clients call
// them again after a restart. A session of Connect counts as a call of its service instead, and Inspect decides by
// the method that it passes on.
func isCommand(method string) bool {
	switch method {
	case adminpb.Admin_Watch_FullMethodName, adminpb.Admin_Events_FullMethodName, adminpb.Admin_Inspect_FullMethodName,
		adminpb.Admin_Items_FullMethodName, adminpb.Admin_Connect_FullMethodName, adminpb.Admin_WatchStop_FullMethodName,
		adminpb.Admin_Restart_FullMethodName:
		return false
	}
	return strings.HasPrefix(method, methodPrefix) // and not of the reflection service
}

// runCommand calls run as a task of commands. If a restart has cut it, the error says so.
func runCommand(ctx context.Context, commands *base.TaskSet, run func(context.Context) error) (err error) {
	ctx, task := commands.Begin(ctx)
	defer func() { task.End(errors.Is(err, base.ErrCut)) }()

	err = run(ctx)
	if wasCut(ctx, err) && !errors.Is(err, base.ErrCut) {
		return fmt.Errorf("%w; it may have taken effect, so check that before you repeat it", base.ErrCut)
	}
	return err
}

// wasCut reports whether err is the consequence of a restart that has cut the command of ctx.
func wasCut(ctx context.Context, err error) bool {
	interrupted := errors.Is(err, context.Canceled) || errors.Is(err, base.ErrCut) || errors.Is(err, core.ErrStopped)
	return interrupted && base.IsCut(ctx)
}

// trackCall returns an interceptor that runs the unary commands with runCommand.
func trackCall(commands *base.TaskSet) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
		if !isCommand(info.FullMethod) {
			return handle(ctx, request)
		}
		err = runCommand(ctx, commands, func(ctx context.Context) (err error) {
			reply, err = handle(ctx, request)
			return err
		})
		return reply, err
	}
}

// trackStream is trackCall for streams.
func trackStream(commands *base.TaskSet) grpc.StreamServerInterceptor {
	return func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if !isCommand(info.FullMethod) {
			return handle(service, stream)
		}
		return runCommand(stream.Context(), commands, func(ctx context.Context) error {
			cuttable := commandStream{ServerStream: stream, ctx: ctx}
			if info.IsServerStream {
				return handle(service, flushingStream{cuttable})
			}
			return handle(service, cuttable) // its only reply is the result, which counts even after a cut
		})
	}
}

// A commandStream stops waiting for its client when ctx ends, as it does when a command is cut.
type commandStream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // a stream has one
}

func (s commandStream) Context() context.Context { return s.ctx }

// RecvMsg receives in another goroutine, because only the end of the handler can interrupt gRPC's method.
func (s commandStream) RecvMsg(request any) error {
	received := make(chan error, 1)
	go func() { received <- s.ServerStream.RecvMsg(request) }()
	select {
	case err := <-received:
		return err
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// A flushingStream blocks until each reply has left the node. Its command would otherwise seem to have ended while the last
// replies still wait for a slow client.
type flushingStream struct{ commandStream }

func (s flushingStream) SendMsg(reply any) error {
	if err := grpcx.SendAndFlush(s.commandStream, reply); err != nil {
		return err
	}
	return context.Cause(s.ctx)
}
