package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// MaxMessage limits an admin API message in either direction, in bytes. It is the default receive
// limit of a gRPC client.
const MaxMessage = 4 << 20

// NewServer returns the admin API server of a node.
func NewServer(node Config) *grpc.Server {
	recoverer := base.NewRecoverer(node.Log)
	server := grpc.NewServer(
		grpc.MaxRecvMsgSize(MaxMessage), grpc.MaxSendMsgSize(MaxMessage), grpc.ForceServerCodecV2(grpcx.Codec{}),
		grpc.ChainUnaryInterceptor(guardCall(recoverer), trackCall(node.Commands)),
		grpc.ChainStreamInterceptor(guardStream(recoverer), trackStream(node.Commands)),
	)
	server.RegisterService(grpcx.BySubtype(adminpb.Admin_ServiceDesc), &service{node: node})
	registerReflection(server, node.Events)
	return server
}

// service implements the admin API. It answers reads from snapshots, and passes other requests to
// the subsystems after validating them. It has no state of its own.
type service struct {
	adminpb.UnimplementedAdminServer
	node Config
}

// Show returns a current snapshot.
func (s *service) Show(ctx context.Context, _ *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return snapshotOf(p, balancersOf(s.node.Services.EachBalancer, p.Now, "")...), nil
}

// Nominate issues a token. The token's secret appears only in the response.
func (s *service) Nominate(ctx context.Context, pb *adminpb.NominateRequest) (*adminpb.NominateResponse, error) {
	req, err := nominateRequest(pb)
	if err != nil {
		return nil, err
	}
	token, n, err := s.node.Enroller.Nominate(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminpb.NominateResponse{Token: token.Reveal(), Nomination: nominationOf(n, s.names(ctx))}
	out.Nomination.Roles, out.Nomination.MayGrant = req.Roles.Names(), req.MayGrant.Names()
	if token.Standing() {
		out.Nomination.Standing, out.Nomination.Ends = true, token.Ends()
	}
	return out, nil
}

// Tokens lists the nominations known here, ordered by token ID.
func (s *service) Tokens(ctx context.Context, _ *adminpb.TokensRequest) (*adminpb.TokensResponse, error) {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if p.Gossip == nil {
		return nil, core.ErrNoNetwork
	}
	audit, err := s.node.Evictor.Audit(ctx, false)
	if err != nil {
		return nil, err
	}
	return tokensOf(p, audit), nil
}

// RevokeToken revokes a token that this node issued.
func (s *service) RevokeToken(ctx context.Context, pb *adminpb.RevokeTokenRequest) (*adminpb.RevokeTokenResponse, error) {
	if pb.GetTokenId() == "" {
		return nil, invalidf("revoke: a token ID is required")
	}
	n, err := s.node.Evictor.Revoke(ctx, pb.GetTokenId())
	if err != nil {
		return nil, err
	}
	if !n.TokenKey.IsZero() {
		return &adminpb.RevokeTokenResponse{Nomination: nominationOf(n, s.names(ctx))}, nil
	}
	list, err := s.Tokens(ctx, nil) // a standing token has no nomination
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.GetNominations(), func(t *adminpb.Nomination) bool {
		return t.GetStanding() && strings.HasPrefix(t.GetTokenId(), pb.GetTokenId())
	})
	if i < 0 {
		return nil, fmt.Errorf("revoke: %w", records.ErrNoToken)
	}
	return &adminpb.RevokeTokenResponse{Nomination: list.GetNominations()[i]}, nil
}

// names returns the known node names, or nil if the snapshot fails. Callers have already completed
// their operation, and must respond even without names.
func (s *service) names(ctx context.Context) names {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil
	}
	return namesOf(p)
}

// Join registers a node that has no network yet, with a token or with the founder key. The founder key takes
// two requests: one without a chain returns what the client needs to sign a chain, and the next one joins with it.
func (s *service) Join(ctx context.Context, pb *adminpb.JoinRequest) (*adminpb.JoinResponse, error) {
	if pb.GetFounder() {
		joined, genesis, err := s.node.Enroller.JoinRoot(ctx, pb.GetAt(), pb.GetChain())
		if err == nil && len(pb.GetChain()) == 0 {
			key := s.node.Self.Identity.Key()
			return &adminpb.JoinResponse{Genesis: genesis.Bytes(), Key: key[:]}, nil
		}
		return joinResponse(joined, err)
	}
	token, err := joinRequest(pb)
	if err != nil {
		return nil, err
	}
	return joinResponse(s.node.Enroller.Join(ctx, token, pb.GetAt()))
}

func joinResponse(j members.Joined, err error) (*adminpb.JoinResponse, error) {
	if err != nil {
		return nil, withPortAdvice(err)
	}
	return &adminpb.JoinResponse{
		Network: j.Network.String(), Acceptor: j.Acceptor.String(), Nominator: j.Nominator.String(), Mode: j.Mode.String(),
		Depth: count(j.Depth), Warning: utf8Of(j.Warning), ObservedAddress: utf8Of(j.Observed), Advice: j.Advice,
	}, nil
}

// JoinStatus reports why a join is being retried.
func (s *service) JoinStatus(context.Context, *adminpb.JoinStatusRequest) (*adminpb.JoinStatusResponse, error) {
	resp := &adminpb.JoinStatusResponse{}
	if err := s.node.Enroller.JoinRetry(); err != nil {
		resp.Retrying = utf8Of(err.Error())
	}
	return resp, nil
}

// withPortAdvice explains a port conflict, which the client cannot recognize by its status code.
func withPortAdvice(err error) error {
	if !base.IsErrno(err, syscall.EADDRINUSE) {
		return err
	}
	return fmt.Errorf("%w; to run several nodes on one machine, restart this one with --listen :0 --register :0 "+
		"and its own --name", err)
}

// Found creates a network on a node that has none.
func (s *service) Found(ctx context.Context, pb *adminpb.FoundRequest) (*adminpb.FoundResponse, error) {
	var tokenModes []pki.Mode
	if !pb.GetWithoutTokens() {
		tokenModes = []pki.Mode{pki.Server, pki.Client}
	}

	f, err := s.node.Enroller.Found(ctx, pb.GetNetwork(), tokenModes)
	if err != nil {
		return nil, withPortAdvice(err)
	}
	resp := &adminpb.FoundResponse{
		Id: f.ID, Name: f.Name, Network: f.Network, ServerToken: f.ServerToken, ClientToken: f.ClientToken, TokenTtlS: int64(f.TokenLife / time.Second),
	}
	for _, file := range f.Files {
		resp.Files = append(resp.Files, utf8Of(file))
	}
	return resp, nil
}

// Leave announces that the node is leaving. The node then stops.
func (s *service) Leave(ctx context.Context, _ *adminpb.LeaveRequest) (*adminpb.LeaveResponse, error) {
	if err := s.node.Leave(ctx); err != nil {
		return nil, err
	}
	return &adminpb.LeaveResponse{}, nil
}
