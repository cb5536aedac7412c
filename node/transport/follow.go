package transport

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Follow handles the Follow RPC. It sends the state machine's responses until that ends the stream or the node stops.
func (s *GossipService) Follow(pb *gossippb.ProbeRequest, stream grpc.ServerStreamingServer[gossippb.ProbeResponse]) error {
	ctx := stream.Context()
	member, ok := MemberFrom(ctx)
	if !ok {
		return status.Error(codes.PermissionDenied, "members only")
	}
	req, err := s.Gate.Request(time.Now(), pb)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	responses, err := s.Followed.AcceptFollower(ctx, member.ID, req.(gossip.ProbeRequest))
	if err != nil {
		return handlerError(err)
	}

	for {
		select {
		case resp, more := <-responses:
			if !more {
				return nil
			}
			if err := stream.SendMsg(wire.Encode(resp)); err != nil {
				return err
			}
		case <-s.Stopping: // the server waits for its calls to end
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// Follow passes each validated response of a peer to receive, and returns the error that ends the stream.
func Follow(ctx context.Context, conn grpc.ClientConnInterface, gate *wire.Gate, req gossip.ProbeRequest, receive func(gossip.ProbeResponse)) error {
	stream, err := gossippb.NewGossipClient(conn).Follow(ctx, wire.Encode(req).(*gossippb.ProbeRequest))
	if err != nil {
		return err
	}
	for {
		pb, err := stream.Recv()
		if err != nil {
			return err
		}
		resp, err := gate.Response(time.Now(), pb, req)
		if err != nil {
			return err
		}
		receive(resp.(gossip.ProbeResponse))
	}
}
