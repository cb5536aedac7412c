package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Queries handles the queries that arrive on the gossip port.
type Queries interface {
	Serve(ctx context.Context, from pki.ID, r engine.Request, accepted func(seen bool) error) (engine.Response, error)
}

const (
	// maxQuery limits a Query request, the only message of g2g's own methods that may exceed
	// MaxMessage.
	maxQuery = fanout.MaxQuestion + engine.MaxProof + 4<<10
	// maxSharedQuestion limits the payload of a flood on a gossip connection.
	maxSharedQuestion = 16 << 10
	// maxParts limits the response messages for one query. The largest valid result takes about
	// 150, and interim answers add up to 16.
	maxParts = 192
	// maxInterim limits the interim messages of one response that are passed on early. Each costs a pass over all
	// the answers so far. A peer has no reason to send more, and their answers still count when its response ends.
	maxInterim = 16
	// queryGrace is how long a query may overrun its budget. After that, the sender has given up
	// and unsent answers are discarded.
	queryGrace = time.Second
)

// Query handles a query. It acknowledges the query immediately, and then streams the answers.
func (s *GossipService) Query(pb *gossippb.QueryRequest, stream grpc.ServerStreamingServer[gossippb.QueryResponse]) error {
	member, ok := MemberFrom(stream.Context())
	if !ok {
		return status.Error(codes.PermissionDenied, "members only")
	}
	r, err := wire.Query(pb)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}

	deadline := time.Now().Add(r.Budget + queryGrace)
	isNew := false
	var sends base.SendQueue
	ctx := base.WithInterim(stream.Context(), func(answers []fanout.Answer) {
		sends.Add(func() error { return sendInterim(stream, answers) })
	})

	response, err := s.Queries.Serve(ctx, member.ID, r, func(seen bool) error {
		isNew = !seen
		return stream.Send(&gossippb.QueryResponse{Step: &gossippb.QueryResponse_Accepted{Accepted: &gossippb.QueryAccepted{Seen: seen}}})
	})
	switch {
	case errors.Is(err, fanout.ErrBusy):
		return status.Error(codes.ResourceExhausted, err.Error())
	case err != nil:
		return handlerError(err)
	case !isNew: // a duplicate gets only the acknowledgment
		return nil
	}

	return within(time.Until(deadline), errUnread, func() error {
		return sends.Finish(func() error { return sendAnswers(stream, response) })
	})
}

var errUnread = status.Error(codes.DeadlineExceeded, "the answers were not read in time")

func sendAnswers(stream grpc.ServerStreamingServer[gossippb.QueryResponse], r engine.Response) error {
	for answers := range wire.EncodeQueryAnswers(r) {
		if err := stream.Send(&gossippb.QueryResponse{Step: &gossippb.QueryResponse_Answers{Answers: answers}}); err != nil {
			return err
		}
	}
	return nil
}

// sendInterim sends answers ahead of the rest of the response.
func sendInterim(stream grpc.ServerStreamingServer[gossippb.QueryResponse], answers []fanout.Answer) error {
	parts := slices.Collect(wire.EncodeQueryAnswers(engine.Response{Answers: answers}))
	parts[len(parts)-1].Interim = true
	for _, part := range parts {
		if err := stream.Send(&gossippb.QueryResponse{Step: &gossippb.QueryResponse_Answers{Answers: part}}); err != nil {
			return err
		}
	}
	return nil
}

// useFor selects the connection for a query. A search is small, and always shares the gossip connection.
// A flood crosses every active link, mostly as a duplicate, so it shares that connection to save a
// handshake, unless it would crowd out gossip or take gossip's priority at a relay.
//
// A handshake on every link would cost several times the CPU time. The trade-off is that the first large response
// still shares the gossip connection. It moves at one small window per round trip, and on a slow link can briefly
// make the peer unreachable.
func (p *Pool) useFor(to pki.ID, r engine.Request) use {
	if r.IsFind() {
		return forGossip
	}
	if flood := r.All && len(r.Direct) == 0; !flood || len(r.Question) > maxSharedQuestion || p.Warm(to) {
		return forPrograms
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// The lengths are equal if none of the peer's paths leads through a relay.
	if peer := p.peers[to]; peer != nil && len(ownAddresses(peer.addresses)) == len(peer.addresses) && peer.conns[forGossip].shareable() {
		return forGossip
	}
	return forPrograms
}

// Query sends a query to a peer and calls accepted when the peer acknowledges it.
func (p *Pool) Query(ctx context.Context, to pki.ID, addresses []string, r engine.Request, accepted func(seen bool)) (engine.Response, error) {
	u := p.useFor(to, r)
	begun := time.Now()
	conn, err := p.get(to, u, addresses)
	if err != nil {
		return engine.Response{}, err
	}
	acknowledged := false
	response, err := p.askQuery(ctx, to, conn, r, func(seen bool) { acknowledged = true; accepted(seen) })
	if acknowledged || !Unreached(err) {
		return response, err
	}
	// The failure may be left over from before the peer restarted.
	retryCtx, cancel, ok := p.awaitRedial(ctx, to, u, begun, false)
	if !ok {
		return response, err
	}
	defer cancel()
	return p.askQuery(retryCtx, to, conn, r, accepted, grpc.WaitForReady(true))
}

var queryStream = &grpc.StreamDesc{StreamName: "Query", ServerStreams: true}

// askQuery makes one attempt at a query on conn. It calls accepted at the acknowledgment, and then collects the
// answers. The response is empty if the peer had already seen the query.
func (p *Pool) askQuery(ctx context.Context, to pki.ID, conn *grpc.ClientConn, r engine.Request, accepted func(seen bool), options ...grpc.CallOption) (engine.Response, error) {
	ctx, cancel := context.WithCancel(ctx) // ends the stream on return
	defer cancel()

	raw, err := conn.NewStream(ctx, queryStream, gossippb.Gossip_Query_FullMethodName,
		append(options, ownCodec, grpc.StaticMethod(), grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(maxQuery))...)
	if err != nil {
		return engine.Response{}, err
	}

	stream := &grpc.GenericClientStream[gossippb.QueryRequest, gossippb.QueryResponse]{ClientStream: raw}
	// The remaining budget is computed only now, because NewStream may have waited for a connection. Send returns
	// io.EOF if the stream has failed, and Recv then returns the reason.
	if err := stream.Send(wire.EncodeQuery(r.Remaining())); err != nil && !errors.Is(err, io.EOF) {
		return engine.Response{}, err
	}

	first, err := stream.Recv()
	if status.Code(err) == codes.ResourceExhausted {
		return engine.Response{}, fmt.Errorf("%w: %w", fanout.ErrBusy, err)
	}
	if err != nil {
		return engine.Response{}, err
	}
	if first.GetAccepted() == nil {
		return engine.Response{}, fmt.Errorf("send query: the peer did not acknowledge the query")
	}

	accepted(first.GetAccepted().GetSeen())
	if first.GetAccepted().GetSeen() {
		return engine.Response{}, nil
	}
	return p.gatherAnswers(ctx, to, stream, r)
}

// gatherAnswers reads the response to r. Whenever the peer marks a message as interim, it passes the response so far to the
// function that ctx has for interim results.
func (p *Pool) gatherAnswers(
	ctx context.Context, to pki.ID, stream grpc.ServerStreamingClient[gossippb.QueryResponse], r engine.Request,
) (engine.Response, error) {
	_, report := base.TakeInterim[engine.Response](ctx)
	answers := r.Gather()
	afterFull, warmed := false, false
	reports := 0
	for i := range maxParts {
		next, err := stream.Recv()
		if errors.Is(err, io.EOF) && i > 0 {
			return answers.Response()
		}
		if err != nil {
			return engine.Response{}, err
		}
		if err := wire.QueryAnswers(next.GetAnswers(), answers); err != nil {
			return engine.Response{}, err
		}

		if next.GetAnswers().GetInterim() && report != nil && reports < maxInterim {
			reports++
			soFar, err := answers.Response()
			if err != nil {
				return engine.Response{}, err
			}
			report(soFar)
		}

		// A response that overflows a message needs a larger window than gossip's, so open the application
		// connection for the next query.
		if afterFull && !warmed {
			warmed = true
			if programConn, err := p.get(to, forPrograms, nil); err == nil {
				programConn.Connect()
			}
		}
		afterFull = !next.GetAnswers().GetInterim()
	}

	return engine.Response{}, fmt.Errorf("send query: the peer sent too many response messages (limit %d)", maxParts)
}

// Warm reports whether the application connection to a peer is established.
func (p *Pool) Warm(id pki.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && peer.conns[forPrograms].established()
}

// Links returns the peers with an established gossip connection and their latest RTTs, sorted by
// ID.
func (p *Pool) Links() (links []fanout.Link) {
	for _, c := range p.Clients() {
		if c.Gossip == connectivity.Ready {
			links = append(links, fanout.Link{Peer: [8]byte(c.ID[:8]), Latency: c.Latency.RTT})
		}
	}
	return links
}

// boundedStream limits the messages of one of g2g's own streams: sent ones to MaxMessage, and
// received ones to recvLimit.
type boundedStream struct {
	grpc.ServerStream
	recvLimit int
}

// RecvMsg receives a message, and fails if it is too large.
func (s boundedStream) RecvMsg(v any) error {
	return decodeBounded(s.ServerStream.RecvMsg, v, s.recvLimit)
}

// SendMsg sends a message, and fails if it is too large.
func (s boundedStream) SendMsg(v any) error {
	if m, ok := v.(proto.Message); ok && proto.Size(m) > MaxMessage {
		return status.Errorf(codes.ResourceExhausted, "trying to send message larger than max (%d vs. %d)", proto.Size(m), MaxMessage)
	}
	return s.ServerStream.SendMsg(v)
}
