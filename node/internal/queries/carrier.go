package queries

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// Peers returns the current query order.
func (q *Queries) Peers() []engine.Peer {
	return lists.Map(q.Self.Order(), func(p gossip.Place) engine.Peer {
		return engine.Peer{ID: p.ID, Name: p.Name, Rank: p.Rank, RTT: p.RTT, P99: p.P99}
	})
}

// Neighborhood returns the node's live peers.
func (q *Queries) Neighborhood(ctx context.Context) (*engine.Neighborhood, error) {
	return q.Cache.Neighborhood(ctx)
}

// Warm reports whether a connection for queries to the peer is open.
func (q *Queries) Warm(id pki.ID) bool {
	m := q.Self.Member()
	return m != nil && m.Pool.Warm(id)
}

// Ask sends a query to a peer. If the peer rejects this node as a member, Ask reports that to the state machine
// and to the call of asMember that sent the query.
func (q *Queries) Ask(ctx context.Context, to pki.ID, r engine.Request, accepted func(seen bool)) (engine.Response, error) {
	m, err := q.Self.Require()
	if err != nil {
		return engine.Response{}, err
	}
	s, err := q.Cache.Get(ctx)
	if err != nil {
		return engine.Response{}, err
	}
	peer, ok := s.Get(to)
	if !ok {
		return engine.Response{}, core.ErrNoPeer // it has left the view since the query began
	}
	response, err := m.Pool.Query(ctx, to, peer.Paths(), r, accepted)
	if why, rejected := transport.Rejected(err); rejected {
		q.Loop.Offer(func(now time.Time, machine *gossip.Machine) { machine.Rejected(now, to, why) })
		if rejection, ok := ctx.Value(rejectionKey{}).(*atomic.Pointer[string]); ok {
			rejection.Store(&why)
		}
	}
	return response, err
}

// awaitLeave blocks until a peer is known to have left or ctx is done, and reports whether it has left.
func (q *Queries) awaitLeave(ctx context.Context, id pki.ID) bool {
	const poll = 20 * time.Millisecond
	return q.Self.Await(ctx, poll, func(_ time.Time, m *gossip.Machine) bool { return m.Absence(id).Left() }) == nil
}

// Links returns the node's gossip connections.
func (q *Queries) Links() []fanout.Link {
	m := q.Self.Member()
	if m == nil {
		return nil
	}
	return m.Pool.Links()
}

// Name returns the node's name.
func (q *Queries) Name() string { return q.Settings().Name }
