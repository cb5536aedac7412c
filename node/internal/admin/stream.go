package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// watchInterval is the minimum time between two snapshots for one watcher. A watcher can
	// request up to maxWatchInterval.
	watchInterval    = 200 * time.Millisecond
	maxWatchInterval = time.Hour
)

// Watch sends a snapshot, and another whenever the node's state may have changed. Send blocks for a
// slow reader, and the next snapshot covers all changes made in the meantime.
func (s *service) Watch(pb *adminpb.WatchRequest, stream grpc.ServerStreamingServer[adminpb.Snapshot]) error {
	historySamples, interval, err := watchRequest(pb)
	if err != nil {
		return err
	}

	if pb.GetRecheckData() {
		s.node.Replicator.Recheck()
	}

	ctx := stream.Context()
	for {
		turn := s.node.Turn() // read first, so that the snapshot is at least this new
		p, err := s.node.Snapshot(ctx)
		if err != nil {
			return err
		}

		snapshot := snapshotOf(p, balancersOf(s.node.Services.EachBalancer, p.Now, "")...)
		if historySamples > 0 && p.Gossip != nil {
			snapshot.History = s.node.History.recent(historySamples)
			fit(snapshot)
			historySamples = 0 // the history is sent only once
		}

		if err := stream.Send(snapshot); err != nil {
			return err
		}
		if changed, err := s.awaitChange(ctx, turn, interval); !changed {
			return err
		}
	}
}

// watchReadOnly is Watch for another member, which must not make this node do anything.
func (s *service) watchReadOnly(pb *adminpb.WatchRequest, stream grpc.ServerStreamingServer[adminpb.Snapshot]) error {
	pb.RecheckData = false
	return s.Watch(pb, stream)
}

// awaitChange waits for interval, and then until Config.Turn differs from turn. It returns false if
// the stream should end.
func (s *service) awaitChange(ctx context.Context, turn uint64, interval time.Duration) (bool, error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(watchInterval) // the interval has passed, so poll at the highest rate
			if s.node.Turn() != turn {
				return true, nil
			}
		case <-s.node.Events.Closed():
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// Events sends the stored events and, with follow, all later ones.
func (s *service) Events(pb *adminpb.EventsRequest, stream grpc.ServerStreamingServer[adminpb.Event]) error {
	age, err := eventsRequest(pb)
	if err != nil {
		return err
	}
	if pb.GetFollow() {
		return s.follow(age, stream)
	}
	for _, e := range s.node.Events.Since(age, time.Now()) {
		if err := stream.Send(eventOf(e)); err != nil {
			return err
		}
	}
	return nil
}

// follow sends the stored events that are younger than age and all later events, until the ring is
// closed and drained. See [core.EventRing.Follow] for slow readers.
func (s *service) follow(age time.Duration, stream grpc.ServerStreamingServer[adminpb.Event]) error {
	for e := range s.node.Events.FollowRecent(stream.Context(), age) {
		if err := stream.Send(eventOf(e)); err != nil {
			return err
		}
	}
	return stream.Context().Err()
}

func eventOf(e core.LoggedEvent) *adminpb.Event {
	out := &adminpb.Event{
		Seq: e.Seq, TimeMs: unixMillis(e.Time), Kind: string(e.Kind), Severity: string(e.Severity), Name: utf8Of(e.Name), Detail: e.Detail,
		Broadcast: e.Broadcast, Payload: []byte(e.Payload), Roles: e.Roles.Names(),
	}
	out.Peer = textOf(e.Peer)
	return out
}
