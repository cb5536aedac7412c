package admin

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Inspect names a member, and then passes on its replies without reading them. It is a method of its own, because a
// node that ignored a target in the metadata of an ordinary call would describe itself. A query would not do either:
// restricted handlers refuse when the disk is full or the clock is wrong, and the members that relay an answer can read
// it.
func (s *service) Inspect(pb *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
	if pb.GetPeer() == "" {
		return invalidf("inspect: a peer is required")
	}

	if !isCommand(methodPrefix + pb.GetMethod()) {
		return s.inspect(stream.Context(), pb, stream)
	}
	return runCommand(stream.Context(), s.node.Commands, func(ctx context.Context) error { return s.inspect(ctx, pb, stream) })
}

func (s *service) inspect(ctx context.Context, pb *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
	target, err := s.node.Inspection.Target(ctx, pb.GetPeer())
	if err != nil {
		return err
	}
	err = stream.Send(&adminpb.InspectResponse{Id: target.ID.String(), Name: target.Name, RolesCommand: target.RolesCommand})
	if err != nil || pb.GetMethod() == "" {
		return err
	}

	err = s.node.Inspection.Call(ctx, target.ID, pb.GetMethod(), pb.GetRequest(), func(part transport.ReplyPart) error {
		return stream.Send(&adminpb.InspectResponse{Data: part.Data, End: part.End})
	})
	switch {
	case err == nil:
		return nil
	case base.IsCut(ctx):
		return base.ErrCut
	}
	return peerStatus{err}
}

// ReadOnly returns the part of a node's admin API that other members may call. They see the snapshot of node.Inspection.
func ReadOnly(node Config) queries.Answerer {
	node.Snapshot = node.Inspection.Snapshot
	methods := readOnlyMethods(&service{node: node})
	return func(ctx context.Context, method string, request []byte, send func([]byte) error) error {
		answer, served := methods[method]
		if !served {
			return status.Errorf(codes.Unimplemented, "the method %.32q is not served to other members", method)
		}
		return statusOf(answer(ctx, request, func(reply proto.Message) error {
			withhold(reply)
			encoded, err := proto.Marshal(reply)
			if err != nil {
				return err
			}
			return send(encoded)
		}))
	}
}

// A readOnlyMethod decodes a request, and passes each reply to send.
type readOnlyMethod func(ctx context.Context, request []byte, send func(proto.Message) error) error

// readOnlyMethods returns the methods that change nothing and reveal no secret. Some others only seem to be such:
// CheckService dials with the node's identity, Find changes its view, and Config has the arguments of handlers.
func readOnlyMethods(s *service) map[string]readOnlyMethod {
	return map[string]readOnlyMethod{
		"Show":     unaryMethod(s.Show),
		"Why":      unaryMethod(s.Why),
		"Services": unaryMethod(s.Services),
		"Watch":    streamingMethod(s.watchReadOnly),
		"Events":   streamingMethod(s.Events),
	}
}

// withhold removes from a reply what belongs to the node's applications.
func withhold(reply proto.Message) {
	event, isEvent := reply.(*adminpb.Event)
	if !isEvent {
		return
	}
	event.Payload = nil
	if event.GetKind() == string(gossip.KindHandler) { // its detail names the handler's program
		event.Detail = "a handler failed or missed events; the node's own log has the details"
	}
}

// A message is a pointer to a protobuf message of type T.
type message[T any] interface {
	*T
	proto.Message
}

func unaryMethod[Request, Reply any, In message[Request], Out message[Reply]](method func(context.Context, In) (Out, error)) readOnlyMethod {
	return streamingMethod[Request, Reply, In, Out](func(request In, stream grpc.ServerStreamingServer[Reply]) error {
		reply, err := method(stream.Context(), request)
		if err != nil {
			return err
		}
		return stream.Send(reply)
	})
}

func streamingMethod[Request, Reply any, In message[Request], Out message[Reply]](
	method func(In, grpc.ServerStreamingServer[Reply]) error,
) readOnlyMethod {
	return func(ctx context.Context, encoded []byte, send func(proto.Message) error) error {
		request := In(new(Request))
		if err := proto.Unmarshal(encoded, request); err != nil {
			return invalidf("inspect: malformed request")
		}
		return method(request, replyStream[Reply]{ctx: ctx, send: func(reply *Reply) error { return send(Out(reply)) }})
	}
}

// A replyStream has the two methods of a server stream that the read-only methods use.
type replyStream[Reply any] struct {
	grpc.ServerStream // nil
	ctx               context.Context
	send              func(*Reply) error
}

func (s replyStream[Reply]) Context() context.Context { return s.ctx }
func (s replyStream[Reply]) Send(reply *Reply) error  { return s.send(reply) }
