package transport

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

const (
	// inspectStall is how long an inspector may leave a part unread.
	inspectStall = 30 * time.Second

	// inspectSilence is how long an inspected member may send nothing. It sends a part every second, except while it
	// catches up after a start, which can take 13 s.
	inspectSilence = 15 * time.Second
)

var (
	errInspectStall   = status.Error(codes.DeadlineExceeded, "the inspector has stopped reading")
	errInspectSilence = status.Error(codes.Unavailable, "no response for "+inspectSilence.String())
	errInspectRelay   = status.Error(codes.Unavailable, "it has moved to another relay")
)

// A ReplyPart is a piece of an encoded reply to an inspector. The zero value only shows that the sender is running.
type ReplyPart struct {
	Data []byte
	End  bool // it completes the reply
}

// An Inspectable shows a node's state to other members.
type Inspectable interface {
	// Serve authorizes the caller, and passes the replies of an admin method to send. It must return as soon as send
	// fails. Its error is the status of the call.
	Serve(ctx context.Context, caller pki.Member, method string, request []byte, send func(ReplyPart) error) error
}

// Inspect handles the Inspect RPC. It ends the call if the caller stops reading.
func (s *GossipService) Inspect(pb *gossippb.InspectRequest, stream grpc.ServerStreamingServer[gossippb.InspectResponse]) error {
	ctx := stream.Context()
	member, ok := MemberFrom(ctx)
	if !ok {
		return status.Error(codes.PermissionDenied, "members only")
	}
	if s.Inspectable == nil {
		return s.UnimplementedGossipServer.Inspect(pb, stream)
	}

	return s.Inspectable.Serve(ctx, member, pb.GetMethod(), pb.GetRequest(), func(part ReplyPart) error {
		response := &gossippb.InspectResponse{Data: part.Data, End: part.End}
		s.Registry.queued(ctx, response)
		return within(inspectStall, errInspectStall, func() error { return stream.Send(response) })
	})
}

// An InspectedConn is the part of a [Channel] that [AskInspect] uses.
type InspectedConn interface {
	grpc.ClientConnInterface
	usesFormerRelay(stream context.Context) bool
}

// usesFormerRelay reports whether a stream passes through a relay that the peer no longer names, given the stream's context.
func (c *Channel) usesFormerRelay(stream context.Context) bool {
	open, err := c.pool.config.Registry.find(stream)
	if err != nil || !open.relayed() {
		return false
	}

	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	peer := c.pool.peers[c.id]
	return peer != nil && !slices.ContainsFunc(peer.addresses, func(path string) bool {
		address, relayed := view.SplitPath(path)
		return relayed && address == open.via
	})
}

// AskInspect calls an admin method of the peer on conn, and passes the parts of its replies to take. It fails if the peer
// goes silent.
//
// It also fails if the peer leaves the call's relay. A relay that stops or restarts waits for the calls through it, and would
// wait in vain for one that follows the peer's state. Its caller reconnects through another.
func AskInspect(ctx context.Context, conn InspectedConn, method string, request []byte, take func(ReplyPart) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(inspectSilence, func() { cancel(errInspectSilence) })
	defer silence.Stop()

	pb := &gossippb.InspectRequest{Method: method, Request: request}
	stream, err := gossippb.NewGossipClient(conn).Inspect(ctx, pb, ownCodec, grpc.MaxCallRecvMsgSize(MaxMessage))
	for err == nil {
		var response *gossippb.InspectResponse
		if response, err = stream.Recv(); err != nil {
			break
		}

		// The time that take blocks is not the peer's silence.
		silence.Stop()
		if len(response.GetData()) > 0 || response.GetEnd() {
			err = take(ReplyPart{Data: response.GetData(), End: response.GetEnd()})
		} else if conn.usesFormerRelay(stream.Context()) { // an empty part comes only between replies
			err = errInspectRelay
		}
		silence.Reset(inspectSilence)
	}

	switch {
	case errors.Is(err, io.EOF):
		return nil
	case errors.Is(context.Cause(ctx), errInspectSilence):
		return errInspectSilence
	}
	return err
}
