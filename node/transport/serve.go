package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/refusal"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// ErrBusy means that the node's inbox is full. Nothing was changed, and the caller may retry later.
var ErrBusy = errors.New("the node is busy")

// A Handler is the node's side of the gossip port. Package wire has validated its arguments.
type Handler interface {
	// Receive answers a member's request.
	Receive(ctx context.Context, from pki.ID, req gossip.Message) (gossip.Message, error)
	// Reach dials one of the caller's addresses and checks that the caller is there.
	Reach(ctx context.Context, from pki.ID, req gossip.ReachRequest) error
	// Timed receives the RTTs that this node measured while a member was pinging it.
	Timed(from pki.ID, rtts []time.Duration)
	// Decide verifies a claim on one of this node's tokens. A refusal is a *pki.Refusal.
	Decide(ctx context.Context, claim pki.Claim) (pki.Chain, error)
}

// GossipService implements the gRPC service on the gossip port. It converts between protobuf
// messages and the handler's types.
type GossipService struct {
	gossippb.UnimplementedGossipServer
	ID       pki.ID // this node's
	Gate     *wire.Gate
	Handler  Handler
	Queries  Queries
	Giver    Giver
	Registry *Registry // of the server
	Relaying Relaying
}

// AddTo registers the service with a server from NewGossipServer.
func (s *GossipService) AddTo(server grpc.ServiceRegistrar) {
	server.RegisterService(bounded(gossippb.Gossip_ServiceDesc, s.Registry), s)
}

// Join handles the Join RPC.
func (s *GossipService) Join(ctx context.Context, pb *gossippb.JoinRequest) (*gossippb.JoinResponse, error) {
	return serve[*gossippb.JoinResponse](ctx, s, pb)
}

// Exchange handles the Exchange RPC.
func (s *GossipService) Exchange(ctx context.Context, pb *gossippb.ExchangeRequest) (*gossippb.ExchangeResponse, error) {
	return serve[*gossippb.ExchangeResponse](ctx, s, pb)
}

// Push handles the Push RPC.
func (s *GossipService) Push(ctx context.Context, pb *gossippb.PushRequest) (*gossippb.PushResponse, error) {
	return serve[*gossippb.PushResponse](ctx, s, pb)
}

// Nominations handles the Nominations RPC.
func (s *GossipService) Nominations(ctx context.Context, pb *gossippb.NominationsRequest) (*gossippb.NominationsResponse, error) {
	return serve[*gossippb.NominationsResponse](ctx, s, pb)
}

// Probe handles the Probe RPC.
func (s *GossipService) Probe(ctx context.Context, pb *gossippb.ProbeRequest) (*gossippb.ProbeResponse, error) {
	return serve[*gossippb.ProbeResponse](ctx, s, pb)
}

// Hint handles the Hint RPC.
func (s *GossipService) Hint(ctx context.Context, pb *gossippb.HintRequest) (*gossippb.HintResponse, error) {
	return serve[*gossippb.HintResponse](ctx, s, pb)
}

// Rulings handles the Rulings RPC, which exchanges revocation records.
func (s *GossipService) Rulings(ctx context.Context, pb *gossippb.RulingsRequest) (*gossippb.RulingsResponse, error) {
	return serve[*gossippb.RulingsResponse](ctx, s, pb)
}

// Grants returns the grants that the caller lacks.
func (s *GossipService) Grants(ctx context.Context, pb *gossippb.GrantsRequest) (*gossippb.GrantsResponse, error) {
	return serve[*gossippb.GrantsResponse](ctx, s, pb)
}

// Revocations handles the Revocations RPC.
func (s *GossipService) Revocations(ctx context.Context, pb *gossippb.RevocationsRequest) (*gossippb.RevocationsResponse, error) {
	return serve[*gossippb.RevocationsResponse](ctx, s, pb)
}

// Broadcasts handles the Broadcasts RPC.
func (s *GossipService) Broadcasts(ctx context.Context, pb *gossippb.BroadcastsRequest) (*gossippb.BroadcastsResponse, error) {
	return serve[*gossippb.BroadcastsResponse](ctx, s, pb)
}

// Signature handles the Signature RPC.
func (s *GossipService) Signature(ctx context.Context, pb *gossippb.SignatureRequest) (*gossippb.SignatureResponse, error) {
	return serve[*gossippb.SignatureResponse](ctx, s, pb)
}

// serve validates a request, passes it to the handler and encodes the response.
func serve[R proto.Message](ctx context.Context, s *GossipService, pb proto.Message) (none R, err error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return none, status.Error(codes.PermissionDenied, "members only")
	}
	req, err := s.Gate.Request(time.Now(), pb)
	if err != nil {
		return none, status.Error(codes.InvalidArgument, err.Error())
	}
	if join, ok := req.(gossip.JoinRequest); ok {
		if join.Contact.ID != member.ID {
			return none, status.Error(codes.InvalidArgument, "read join: the contact is not the caller's")
		}
		join.Observed = ObservedHost(ctx)
		req = join
	}
	if exchange, ok := req.(gossip.ExchangeRequest); ok && len(exchange.Hints) > 0 && member.Mode() == pki.Client {
		return none, status.Error(codes.InvalidArgument, "read exchange: a client-mode member hints at nobody") // as for the Hint RPC
	}
	resp, err := s.Handler.Receive(ctx, member.ID, req)
	if err != nil {
		return none, handlerError(err)
	}
	return wire.Encode(resp).(R), nil
}

func handlerError(err error) error {
	switch {
	case errors.Is(err, ErrBusy):
		return status.Error(codes.ResourceExhausted, err.Error())
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Unavailable, err.Error())
}

// Reach handles the Reach RPC. It bypasses the state machine, which cannot dial.
func (s *GossipService) Reach(ctx context.Context, pb *gossippb.ReachRequest) (*gossippb.ReachResponse, error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}
	req, err := s.Gate.Request(time.Now(), pb)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	reach := req.(gossip.ReachRequest)
	reach.Observed = ObservedHost(ctx)
	resp := &gossippb.ReachResponse{}
	if err := s.Handler.Reach(ctx, member.ID, reach); err != nil {
		if errors.Is(err, ErrBusy) {
			return nil, handlerError(err)
		}
		resp.Error, resp.Slow = printable(err.Error()), errors.As(err, new(slowHandshake))
	}
	return resp, nil
}

// Claim handles an acceptor's request to admit a node that holds one of this node's tokens.
func (s *GossipService) Claim(ctx context.Context, pb *gossippb.ClaimRequest) (*gossippb.ClaimResponse, error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}
	claim, _, err := s.Gate.Claim(time.Now(), pb, member.ID, s.ID.Pin())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	chain, err := s.Handler.Decide(ctx, claim)
	if refusal, ok := errors.AsType[*pki.Refusal](err); ok {
		return &gossippb.ClaimResponse{Refusal: refusal.Reason, Proven: refusal.Proven}, nil
	}
	if err != nil {
		return nil, handlerError(err)
	}
	return &gossippb.ClaimResponse{Chain: chain.Bytes()}, nil
}

// Ask sends a request on conn and returns the validated response.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, gate *wire.Gate, req gossip.Message, options ...grpc.CallOption) (gossip.Message, error) {
	client := gossippb.NewGossipClient(conn)
	var pb proto.Message
	var err error
	switch encoded := wire.Encode(req).(type) {
	case *gossippb.JoinRequest:
		pb, err = client.Join(ctx, encoded, options...)
	case *gossippb.ExchangeRequest:
		pb, err = client.Exchange(ctx, encoded, options...)
	case *gossippb.PushRequest:
		pb, err = client.Push(ctx, encoded, options...)
	case *gossippb.NominationsRequest:
		pb, err = client.Nominations(ctx, encoded, options...)
	case *gossippb.ProbeRequest:
		pb, err = client.Probe(ctx, encoded, options...)
	case *gossippb.HintRequest:
		pb, err = client.Hint(ctx, encoded, options...)
	case *gossippb.GrantsRequest:
		pb, err = client.Grants(ctx, encoded, options...)
	case *gossippb.RulingsRequest:
		pb, err = client.Rulings(ctx, encoded, options...)
	case *gossippb.RevocationsRequest:
		pb, err = client.Revocations(ctx, encoded, options...)
	case *gossippb.BroadcastsRequest:
		pb, err = client.Broadcasts(ctx, encoded, options...)
	case *gossippb.SignatureRequest:
		pb, err = client.Signature(ctx, encoded, options...)
	case *gossippb.ReachRequest:
		pb, err = client.Reach(ctx, encoded, options...)
	default:
		return nil, fmt.Errorf("send request: unsupported request type %T", req)
	}
	if err != nil {
		return nil, err
	}
	return gate.Response(time.Now(), pb, req)
}

// Refused reports whether a call failed because the peer rejected it, rather than because of the
// network.
func Refused(err error) bool {
	switch status.Code(err) {
	case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.Unimplemented:
		return true
	}
	return false
}

// Rejected reports whether a peer refused a call because this node was evicted or its membership
// expired, and returns the peer's explanation.
func Rejected(err error) (why string, rejected bool) {
	if status.Code(err) != codes.PermissionDenied {
		return "", false
	}
	reason, why := refusal.Of(err)
	return why, reason == refusal.Evicted || reason == refusal.Expired
}

// Unreached reports whether a call failed for lack of a connection.
func Unreached(err error) bool { return status.Code(err) == codes.Unavailable }

// LeafRefused reports whether a peer rejected a call only because of this node's certificate epoch.
func LeafRefused(err error) bool { return status.Code(err) == codes.Unauthenticated }

// AskClaim asks the nominator on conn to decide a claim. A refusal is a *pki.Refusal.
func AskClaim(ctx context.Context, conn grpc.ClientConnInterface, gate *wire.Gate, nominator pki.ID, reg wire.Registration) (pki.Chain, error) {
	pb, err := gossippb.NewGossipClient(conn).Claim(ctx, wire.EncodeClaim(reg.Claim, reg.Contact))
	if err != nil {
		return pki.Chain{}, err
	}
	chain, refusal, err := gate.Decision(pb, reg.Claim, nominator)
	if refusal != nil {
		return pki.Chain{}, refusal
	}
	return chain, err
}
