package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxEvent is several times the size of an event with the longest detail. Commands and the dashboard keep thousands.
const maxEvent = 8 << 10

// replyLimits holds the methods that a member serves, with the size limit of one reply.
var replyLimits = map[string]int{
	adminpb.Admin_Show_FullMethodName:     host.MaxAdminMessage,
	adminpb.Admin_Watch_FullMethodName:    host.MaxAdminMessage,
	adminpb.Admin_Why_FullMethodName:      host.MaxAdminMessage,
	adminpb.Admin_Services_FullMethodName: host.MaxAdminMessage,
	adminpb.Admin_Events_FullMethodName:   maxEvent,
}

// A memberConn carries the calls of an admin client through the local node to a member, so that commands print its state
// with their usual code. It is where that member's replies and errors are validated.
type memberConn struct {
	local  *Client
	member *Member
}

// Invoke implements [grpc.ClientConnInterface].
func (c memberConn) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stream, err := c.NewStream(ctx, nil, method)
	if err == nil {
		err = stream.SendMsg(request)
	}
	if err == nil {
		err = stream.RecvMsg(reply)
	}
	if errors.Is(err, io.EOF) {
		return c.member.failure(cli.ExitFailed, errors.New("it sent no reply"))
	}
	return err
}

// NewStream implements [grpc.ClientConnInterface]. A method that is not served fails with Unimplemented, which lookups
// treat as finding nothing. It never reaches the local node instead.
func (c memberConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	limit, served := replyLimits[method]
	if !served {
		return nil, status.Errorf(codes.Unimplemented, "%s is not available for another member", path.Base(method))
	}
	return &memberStream{memberConn: c, ctx: ctx, method: path.Base(method), replyLimit: limit}, nil
}

// A memberStream is one call to a member. Generated clients use only the methods that it declares.
type memberStream struct {
	grpc.ClientStream // nil
	memberConn
	ctx        context.Context
	method     string
	replyLimit int

	parts   adminpb.Admin_InspectClient
	follows bool // the replies have no natural end
	replies int
}

// SendMsg starts the call, and waits until the local node has found the member.
func (s *memberStream) SendMsg(request any) error {
	encoded, err := proto.Marshal(request.(proto.Message))
	if err != nil {
		return err
	}
	events, isEvents := request.(*adminpb.EventsRequest)
	s.follows = !isEvents || events.GetFollow()

	s.parts, err = s.local.RPC.Inspect(s.ctx, &adminpb.InspectRequest{Peer: s.member.ID, Method: s.method, Request: encoded})
	if err == nil {
		_, err = s.parts.Recv()
	}

	if isLocalFailure(err) {
		return s.explain(err)
	}
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.NotFound: // it was found before, so it may return
		return s.member.failure(cli.ExitUnreachable, errors.New("the local node no longer finds it"))
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return s.explain(err)
	}
	return s.member.failure(cli.CodeOf(err), errors.New(cli.Reason(err)))
}

// CloseSend does nothing, because every served method has a single request.
func (s *memberStream) CloseSend() error { return nil }

// RecvMsg reassembles and validates the next reply.
func (s *memberStream) RecvMsg(reply any) error {
	var encoded []byte
	for end := false; !end; {
		part, err := s.parts.Recv()
		switch {
		case errors.Is(err, io.EOF) && len(encoded) == 0:
			return io.EOF
		case errors.Is(err, io.EOF):
			return s.invalid(errors.New("it is incomplete"))
		case err != nil:
			return s.explain(err)
		case len(encoded)+len(part.GetData()) > s.replyLimit:
			return s.invalid(fmt.Errorf("it exceeds %d bytes", s.replyLimit))
		}
		encoded = append(encoded, part.GetData()...)
		end = part.GetEnd()
	}

	s.replies++
	if !s.follows && s.replies > host.MaxEvents {
		return s.invalid(fmt.Errorf("it has more than %d events", host.MaxEvents))
	}
	if err := decodeReply(encoded, reply.(proto.Message), s.member.ID); err != nil {
		return s.invalid(err)
	}
	return nil
}

func (s *memberStream) invalid(why error) error {
	return s.member.failure(cli.ExitFailed, fmt.Errorf("invalid reply: %w", why))
}

// explain converts the status of a failed call. The member may have chosen its code and text, so the result wraps neither.
func (s *memberStream) explain(err error) error {
	text := cli.Printable(status.Convert(err).Message())
	switch code := status.Code(err); {
	case errors.Is(s.ctx.Err(), context.Canceled):
		return context.Cause(s.ctx)
	case s.ctx.Err() != nil:
		return s.unreachable("timed out")
	case isLocalFailure(err):
		return err
	case code == codes.PermissionDenied:
		return s.member.refusal(s.ctx, s.local, text)
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.ResourceExhausted:
		if localErr := s.localFailure(); localErr != nil {
			return localErr
		}
		return s.unreachable(s.member.Quote(text))
	}
	return s.member.failure(cli.ExitFailed, errors.New(s.member.Says(text)))
}

func (s *memberStream) unreachable(why string) error {
	f := s.member.failure(cli.ExitUnreachable, errors.New(why))
	f.Hint = "run g2g why " + cli.ShellWord(s.member.argument) + s.member.atDir + " to see how the local node reaches it"
	return f
}

// localFailure returns an error if the local node has stopped, which ends a call with the same code as a member that cannot
// be reached.
func (s *memberStream) localFailure() error {
	return probeSocket(s.ctx, s.local.Dir)
}
