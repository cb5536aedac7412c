package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/reason"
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

// Followed is the node's side of the Follow RPC.
type Followed interface {
	// AcceptFollower returns the responses for a member, and closes the channel after the last.
	AcceptFollower(ctx context.Context, from pki.ID, req gossip.ProbeRequest) (<-chan gossip.ProbeResponse, error)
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
	Keeper   Keeper
	Registry *Registry // of the server
	Relaying Relaying

	Inspectable Inspectable
	Followed    Followed
	Stopping    <-chan struct{} // is closed when the node begins to stop
}

// AddTo registers the service with a server from NewGossipServer. Ping, Reach, Offer and Claim have
// methods of their own. The state machine answers all other unary calls.
func (s *GossipService) AddTo(server grpc.ServiceRegistrar) {
	desc := gossippb.Gossip_ServiceDesc
	desc.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		if !slices.Contains([]string{"Ping", "Reach", "Offer", "Claim"}, m.MethodName) {
			desc.Methods[i].Handler = withHandler(m.Handler, s.serve)
		}
	}
	server.RegisterService(bounded(desc, s.Registry), s)
}

// withHandler changes a generated method to call handle in place of the service's method. It still
// decodes the request and runs the server's interceptors.
func withHandler(generated grpc.MethodHandler, handle grpc.UnaryHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		return generated(impl, ctx, decode, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			return intercept(ctx, req, info, handle)
		})
	}
}

// serve validates a request, passes it to the handler and encodes the response.
func (s *GossipService) serve(ctx context.Context, pb any) (any, error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}
	req, err := s.Gate.Request(time.Now(), pb.(proto.Message))
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if join, ok := req.(gossip.JoinRequest); ok {
		if join.MemberRecord.ID != member.ID {
			return nil, status.Error(codes.InvalidArgument, "read join: the contact is not the caller's")
		}
		if err := join.MemberRecord.CheckRelease(); err != nil {
			_, _ = s.Handler.Receive(ctx, member.ID, join) // so that the node reports the member; it is refused in any case
			return nil, refuse(gossippb.Gossip_Join_FullMethodName, err.Error())
		}
		join.Observed = ObservedHost(ctx)
		req = join
	}
	if exchange, ok := req.(gossip.ExchangeRequest); ok && len(exchange.Hints) > 0 && member.Mode() == pki.Client {
		return nil, status.Error(codes.InvalidArgument, "read exchange: a client-mode member hints at nobody") // as for the Hint RPC
	}
	resp, err := s.Handler.Receive(ctx, member.ID, req)
	if err != nil {
		return nil, handlerError(err)
	}
	return wire.Encode(resp), nil
}

// within runs an operation on a server's stream, and returns timeoutErr if the caller makes it take longer than limit.
// The handler must then return, which ends the operation.
func within(limit time.Duration, timeoutErr error, operation func() error) error {
	done := make(chan error, 1)
	go func() { done <- operation() }()
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return timeoutErr
	}
}

// handlerError converts an error of the node's handler to a gRPC status.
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
		// A failed dial is the answer to the request, and not a failure of the call.
		resp.Error = printable(err.Error())
		resp.Slow = errors.As(err, new(slowHandshake))
	}
	return resp, nil
}

// Claim handles an acceptor's request to admit a node that holds one of this node's tokens.
func (s *GossipService) Claim(ctx context.Context, pb *gossippb.ClaimRequest) (*gossippb.ClaimResponse, error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}
	claim, joiner, err := s.Gate.Claim(time.Now(), pb, member.ID, s.ID.Pin())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	// An acceptor of 0.8 passes on the claims of older nodes too.
	if err := checkJoinerRelease(joiner); err != nil {
		return &gossippb.ClaimResponse{Refusal: err.Error()}, nil //nolint:nilerr // a refusal is a response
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

// A method is one RPC of the gossip service.
type method struct {
	name     string // in full
	response protoreflect.MessageType
}

// methods returns the unary methods of the gossip service by the type of their request. It builds them on its first
// call, because that decodes the whole service's descriptors, which most commands never need.
var methods = sync.OnceValue(func() map[protoreflect.MessageDescriptor]method {
	byRequest := map[protoreflect.MessageDescriptor]method{}
	service := gossippb.File_gossippb_gossip_proto.Services().ByName("Gossip")
	for i := range service.Methods().Len() {
		m := service.Methods().Get(i)
		if m.IsStreamingServer() {
			continue
		}
		response, _ := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName()) // gossippb has registered it
		byRequest[m.Input()] = method{fmt.Sprintf("/%s/%s", service.FullName(), m.Name()), response}
	}
	return byRequest
})

// Ask sends a request on conn and returns the validated response.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, gate *wire.Gate, req gossip.Message, options ...grpc.CallOption) (gossip.Message, error) {
	encoded := wire.Encode(req)
	m, ok := methods()[encoded.ProtoReflect().Descriptor()]
	if !ok {
		return nil, fmt.Errorf("send request: unsupported request type %T", req)
	}
	pb := m.response.New().Interface()
	if err := conn.Invoke(ctx, m.name, encoded, pb, append([]grpc.CallOption{grpc.StaticMethod()}, options...)...); err != nil {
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
	code, why := grpcx.RefusalOf(err)
	return why, code == reason.Evicted || code == reason.Expired
}

// Unreached reports whether a call failed for lack of a connection.
func Unreached(err error) bool { return status.Code(err) == codes.Unavailable }

// CertificateRefused reports whether a peer rejected a call only because of this node's certificate epoch.
func CertificateRefused(err error) bool { return status.Code(err) == codes.Unauthenticated }

// AskClaim asks the nominator on conn to decide a claim. A refusal is a *pki.Refusal.
func AskClaim(ctx context.Context, conn grpc.ClientConnInterface, gate *wire.Gate, nominator pki.ID, reg wire.Registration) (pki.Chain, error) {
	pb, err := gossippb.NewGossipClient(conn).Claim(ctx, wire.EncodeClaim(reg.Claim, reg.MemberRecord))
	if err != nil {
		return pki.Chain{}, err
	}
	chain, refusal, err := gate.Decision(pb, reg.Claim, nominator)
	if refusal != nil {
		return pki.Chain{}, refusal
	}
	return chain, err
}
