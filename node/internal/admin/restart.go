package admin

import (
	"context"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// Restart checks the next program, and starts the restart.
func (s *service) Restart(context.Context, *adminpb.RestartRequest) (*adminpb.RestartResponse, error) {
	plan, err := s.node.Restarter.Restart()
	if err != nil {
		return nil, err
	}
	return &adminpb.RestartResponse{
		Id: plan.ID, Program: plan.Program, Calls: count(plan.Calls), Relayed: count(plan.Relayed), TimeoutMs: millis(plan.Timeout),
		Handlers: count(plan.Handlers), Queries: count(plan.Queries), Commands: count(plan.Commands),
	}, nil
}

// AwaitRestart waits until the new program is ready.
func (s *service) AwaitRestart(ctx context.Context, pb *adminpb.AwaitRestartRequest) (*adminpb.AwaitRestartResponse, error) {
	outcomes, err := s.node.Restarter.Await(ctx, pb.GetId())
	if err != nil {
		return nil, err
	}
	return &adminpb.AwaitRestartResponse{Dropped: count(outcomes.Reset), Paused: count(outcomes.Paused)}, nil
}
