package core

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// streamBuffer has space for a heartbeat and a last message. A follower that falls further behind probes instead.
const streamBuffer = 2

// streams holds this node's two streams of heartbeats. It belongs to the event loop.
type streams struct {
	stopFollowing context.CancelFunc        // ends the stream from the successor; nil before the first
	toFollower    chan gossip.ProbeResponse // nil while there is no follower
}

// AcceptFollower returns the responses to stream to a member. The channel is closed when the stream must end, which can
// be at once.
func (l *Loop) AcceptFollower(ctx context.Context, from pki.ID, req gossip.ProbeRequest) (<-chan gossip.ProbeResponse, error) {
	responses := make(chan gossip.ProbeResponse, streamBuffer)
	err := l.DoFor(ctx, from, func(now time.Time, m *gossip.Machine) {
		if !m.AcceptFollower(now, from, req) {
			close(responses)
			return
		}
		l.dropFollower()
		l.streams.toFollower = responses
	})
	return responses, err
}

// dropFollower ends the stream to the follower, if there is one.
func (l *Loop) dropFollower() {
	if l.streams.toFollower != nil {
		close(l.streams.toFollower)
		l.streams.toFollower = nil
	}
}

// applyStreams carries out the effects on both streams.
func (l *Loop) applyStreams(effects *gossip.Effects) {
	if effects.Streamed != nil {
		base.TrySend(l.streams.toFollower, effects.Streamed.Response)
	}
	if l.machine == nil || l.machine.Follower().IsZero() {
		l.dropFollower()
	}
	if effects.Follow != nil {
		l.follow(*effects.Follow)
	}
}

// follow replaces the stream from the successor. A failure needs no report, because the machine then probes.
func (l *Loop) follow(f gossip.Follow) {
	if l.streams.stopFollowing != nil {
		l.streams.stopFollowing()
	}
	ctx, cancel := context.WithCancel(l.Life.Context())
	l.streams.stopFollowing = cancel
	l.Go(func() {
		defer cancel()
		err := l.network.Follow(ctx, f, func(resp gossip.ProbeResponse) {
			// Waiting for the turn keeps a flood of responses out of the inbox.
			_ = l.Do(ctx, func(now time.Time, m *gossip.Machine) { m.Streamed(now, f.To, resp) })
		})
		l.Log.Debug("stream of heartbeats ended", "peer", f.To.Short(), "error", err)
	})
}
