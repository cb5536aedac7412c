package admin

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A restarter is a node that may be able to replace its program.
type restarter interface {
	Restart() (report.Restart, error)
	AwaitRestart(ctx context.Context, id string) (handover.Outcomes, error)
}

// Restart checks the next program, and starts the restart.
func (s *service) Restart(ctx context.Context, pb *adminpb.RestartRequest) (*adminpb.RestartResponse, error) {
	node, ok := s.node.(restarter)
	if !ok {
		return s.UnimplementedAdminServer.Restart(ctx, pb)
	}

	plan, err := node.Restart()
	if err != nil {
		return nil, err
	}
	return &adminpb.RestartResponse{
		Id: plan.ID, Program: plan.Program, Calls: count(plan.Calls), Relayed: count(plan.Relayed), TimeoutMs: millis(plan.Timeout),
	}, nil
}

// AwaitRestart waits until the new program is ready.
func (s *service) AwaitRestart(ctx context.Context, pb *adminpb.AwaitRestartRequest) (*adminpb.AwaitRestartResponse, error) {
	node, ok := s.node.(restarter)
	if !ok {
		return s.UnimplementedAdminServer.AwaitRestart(ctx, pb)
	}

	outcomes, err := node.AwaitRestart(ctx, pb.GetId())
	if err != nil {
		return nil, err
	}
	return &adminpb.AwaitRestartResponse{Dropped: count(outcomes.Reset), Paused: count(outcomes.Paused)}, nil
}
