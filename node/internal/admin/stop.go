package admin

import (
	"context"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// WatchStop waits until the node has stopped, and reports what it has cut.
func (s *service) WatchStop(_ *adminpb.WatchStopRequest, stream adminpb.Admin_WatchStopServer) error {
	lost, err := s.node.AwaitLosses(stream.Context())
	if err != nil {
		return err
	}
	return stream.Send(&adminpb.StopReport{
		TimeoutMs: millis(lost.Timeout), Calls: count(lost.Calls), Unconfirmed: count(lost.Unconfirmed), Relayed: count(lost.Relayed),
		Absent: count(lost.Absent), Paused: count(lost.Paused),
		Handlers: count(lost.Handlers), Queries: count(lost.Queries), Commands: count(lost.Commands),
		LastCopies: count(lost.LastCopies), Unreplicated: count(lost.Unreplicated), Unshared: count(lost.Unshared),
	})
}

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
