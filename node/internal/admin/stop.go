package admin

import (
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
