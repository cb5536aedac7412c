package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// MaxMessage bounds a message of the admin API, in bytes, either way. It is what a gRPC client takes unless told otherwise.
const MaxMessage = 4 << 20

// NewServer makes the server of the admin API, to be served on a listener of Listen. Its streams end when the ring is
// closed; until then GracefulStop waits for them. What watchers see of the past is in the history, which the node adds to.
func NewServer(node Node, ring *Ring, past *History, log *slog.Logger) *grpc.Server {
	recoverer := panics.New(log)
	server := grpc.NewServer(
		grpc.MaxRecvMsgSize(MaxMessage), grpc.MaxSendMsgSize(MaxMessage),
		grpc.UnaryInterceptor(guardCall(recoverer)), grpc.StreamInterceptor(guardStream(recoverer)),
	)
	adminpb.RegisterAdminServer(server, &service{node: node, ring: ring, past: past})
	return server
}

// service answers from pictures and hands requests that passed the gate to the node. It keeps no state but the last minute.
type service struct {
	adminpb.UnimplementedAdminServer
	node Node
	ring *Ring
	past *History
}

// Show gives the picture of now.
func (s *service) Show(ctx context.Context, _ *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	p, err := s.node.Picture(ctx)
	if err != nil {
		return nil, err
	}
	return snapshotOf(p), nil
}

// Nominate makes a token. Its text stands in the answer and nowhere else.
func (s *service) Nominate(ctx context.Context, pb *adminpb.NominateRequest) (*adminpb.NominateResponse, error) {
	req, err := nominateRequest(pb)
	if err != nil {
		return nil, err
	}
	token, n, err := s.node.Nominate(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminpb.NominateResponse{Token: token.Reveal(), Nomination: nominationOf(n, s.names(ctx))}
	if token.Standing() {
		out.Nomination.Standing, out.Nomination.Ends = true, token.Ends()
		if p, err := s.node.Picture(ctx); err == nil && p.Gossip != nil {
			out.Old = oldPeers(p.Gossip.Peers)
		}
	}
	return out, nil
}

// Tokens lists the nominations known here, ordered by token ID.
func (s *service) Tokens(ctx context.Context, _ *adminpb.TokensRequest) (*adminpb.TokensResponse, error) {
	p, err := s.node.Picture(ctx)
	if err != nil {
		return nil, err
	}
	if p.Gossip == nil {
		return nil, ErrNoNetwork
	}
	audit, err := s.node.Audit(ctx, false)
	if err != nil {
		return nil, err
	}
	return tokensOf(p, audit), nil
}

// RevokeToken takes a token of this node back.
func (s *service) RevokeToken(ctx context.Context, pb *adminpb.RevokeTokenRequest) (*adminpb.RevokeTokenResponse, error) {
	if pb.GetTokenId() == "" {
		return nil, invalidf("revoke: a token ID is required")
	}
	n, err := s.node.Revoke(ctx, pb.GetTokenId())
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
		return nil, fmt.Errorf("revoke: %w", tokens.ErrNoToken)
	}
	return &adminpb.RevokeTokenResponse{Nomination: list.GetNominations()[i]}, nil
}

// names are for an answer to something already done, so a picture that fails costs the names and not the answer.
func (s *service) names(ctx context.Context) names {
	p, err := s.node.Picture(ctx)
	if err != nil {
		return nil
	}
	return namesOf(p)
}

// Join lets a node that has no network register.
func (s *service) Join(ctx context.Context, pb *adminpb.JoinRequest) (*adminpb.JoinResponse, error) {
	token, err := joinRequest(pb)
	if err != nil {
		return nil, err
	}
	j, err := s.node.Join(ctx, token, pb.GetAt())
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
	if err := s.node.JoinRetry(); err != nil {
		resp.Retrying = utf8Of(err.Error())
	}
	return resp, nil
}

// AddressInUse reports whether err is a failure to listen on a port that another socket has.
func AddressInUse(err error) bool {
	const windowsInUse = syscall.Errno(10048) // WSAEADDRINUSE
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, windowsInUse)
}

// withPortAdvice explains a port conflict, which the client cannot recognize by its status code.
func withPortAdvice(err error) error {
	if !AddressInUse(err) {
		return err
	}
	return fmt.Errorf("%w; to run several nodes on one machine, restart this one with --listen :0 --register :0 "+
		"and its own --name", err)
}

// Found lets a node that has no network found one.
func (s *service) Found(ctx context.Context, pb *adminpb.FoundRequest) (*adminpb.FoundResponse, error) {
	f, err := s.node.Found(ctx, pb.GetNetwork())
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

// Leave says goodbye. The node stops afterwards.
func (s *service) Leave(ctx context.Context, _ *adminpb.LeaveRequest) (*adminpb.LeaveResponse, error) {
	if err := s.node.Leave(ctx); err != nil {
		return nil, err
	}
	return &adminpb.LeaveResponse{}, nil
}
