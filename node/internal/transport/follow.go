package transport

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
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

// Follow passes each validated response of a peer to receive, and returns the error that ends the stream. Redialing the peer
// ends it too.
func (p *Pool) Follow(ctx context.Context, f gossip.Follow, gate *wire.Gate, receive func(gossip.ProbeResponse)) error {
	conn, err := p.Conn(f.To, f.Addresses)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.cancelOnRedial(f.To, cancel)

	stream, err := gossippb.NewGossipClient(conn).Follow(ctx, wire.Encode(f.Request).(*gossippb.ProbeRequest))
	if err != nil {
		return err
	}
	for {
		pb, err := stream.Recv()
		if err != nil {
			return err
		}
		resp, err := gate.Response(time.Now(), pb, f.Request)
		if err != nil {
			return err
		}
		receive(resp.(gossip.ProbeResponse))
	}
}

// cancelOnRedial makes the replacement of a peer's gossip connection call cancel.
func (p *Pool) cancelOnRedial(id pki.ID, cancel context.CancelFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil {
		peer.conns[forGossip].endStream = cancel
	}
}
