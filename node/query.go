package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/overlay"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// ErrIncomplete is returned by [Node.Query] if the query set RequireAll, and its result is not
// complete or a handler failed.
var ErrIncomplete = fanout.ErrIncomplete

// peerPoll is how often a query on a node that has just started checks for a first peer.
const peerPoll = 10 * time.Millisecond

// HandleQuery registers h as the handler for queries with the given name. Any member can send such
// a query. The name is [fanout.AnyName] or one that [pki.EncodeMessageName] accepts, and can be
// registered only once. See [QueryHandler] for an example and package [fanout] for the limits.
//
// [SenderFrom] identifies the sender if it can. To act on who sent a query, use
// [Node.HandleSignedQuery], which also rejects replays.
//
// A node forwards queries to its peers even if it has no handler for them.
func (n *Node) HandleQuery(name string, h fanout.Handler) error {
	if n.life.over() {
		return ErrStopped
	}
	return n.queries.Handle(name, h)
}

// Query runs q on this node and on every other server-mode member, or on a sample of them if
// q.Fanout is set. It blocks until they have responded or q.Budget expires. Nodes without a handler
// for q.Name have no answer unless q.Links is set. On a node that has just started, Query uses up
// to three quarters of the budget to wait for a first peer.
//
// The result's Coverage says whether every member was reached, and Missed names the others. A
// partial result is not an error unless q.RequireAll is set. Query returns these errors:
//
//   - [ErrInvalid] if q is invalid;
//   - [ErrRefused] if this node is no longer a member;
//   - [ErrBusy], with the partial result, if overload kept the query from finishing in time;
//   - [ErrIncomplete], with the result, if q.RequireAll is set and not met.
func (n *Node) Query(ctx context.Context, q fanout.Query) (r fanout.Result, err error) {
	budget, began := cmp.Or(q.Budget, fanout.DefaultBudget), time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		budget = min(budget, deadline.Sub(began))
	}
	if budget > fanout.MaxBudget {
		budget = 0 // invalid, so do not wait
	}
	err = n.asMember(ctx, budget*3/4, func(ctx context.Context) (reached int, missed []fanout.Member, err error) {
		if waited := time.Since(began); waited >= peerPoll && budget > 0 {
			q.Budget = max(budget-waited, budget/4)
		}
		r, err = n.queries.Query(ctx, q)
		return len(r.Reached), r.Missed, err
	})
	if err != nil {
		return r, fmt.Errorf("query: %w", err)
	}
	return r, nil
}

// A queryFunc sends a query, and returns how many members it reached and which it missed.
type queryFunc func(ctx context.Context) (reached int, missed []fanout.Member, err error)

// rejectionKey is the context key under which a query's calls record that a peer rejected this node
// as a member.
type rejectionKey struct{}

// asMember sends a query once the node has a peer, for which it waits at most patience. It fails if
// the node is no longer a member, and has the failure detector check the peers that were missed.
func (n *Node) asMember(ctx context.Context, patience time.Duration, send queryFunc) error {
	s, err := n.awaitPeer(ctx, patience)
	if err != nil {
		return err
	}
	if s.Evicted != "" {
		return notMember(s.Evicted)
	}
	var rejection atomic.Pointer[string]
	reached, missed, err := send(context.WithValue(ctx, rejectionKey{}, &rejection))
	if why := rejection.Load(); why != nil && reached <= 1 {
		return notMember(*why)
	}
	if len(missed) > 0 {
		n.offer(func(now time.Time, m *gossip.Machine) {
			for _, member := range missed {
				m.Doubt(now, member.ID)
			}
		})
	}
	switch {
	case errors.Is(err, fanout.ErrQuery):
		return also{err, ErrInvalid}
	case errors.Is(err, fanout.ErrBusy):
		return also{err, ErrBusy}
	}
	return err
}

func notMember(why string) error {
	return also{fmt.Errorf("this node is no longer a member: %s", why), ErrRefused}
}

// awaitPeer returns the node's peers. If the node has just started and has not connected to the
// network yet, awaitPeer first waits for that, at most for patience.
func (n *Node) awaitPeer(ctx context.Context, patience time.Duration) (*overlay.Snapshot, error) {
	if _, err := n.membership(); err != nil {
		return nil, err
	}
	for began := time.Now(); ; {
		s, err := n.peers.Get(ctx)
		if err != nil || !s.Isolated || s.Evicted != "" || time.Since(began)+peerPoll > patience || n.life.isSettled() {
			return s, err
		}
		select {
		case <-time.After(peerPoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// asker implements [fanout.Carrier] and [fanout.Overlay] for a node.
type asker struct{ *Node }

// Peers returns the current query order.
func (a asker) Peers() []fanout.Peer {
	places := a.Order()
	peers := make([]fanout.Peer, len(places))
	for i, p := range places {
		peers[i] = fanout.Peer{
			ID: p.ID, Name: p.Name, Rank: p.Rank, Distance: p.Distance, P99: p.P99,
			Long: p.Features&view.FeatureLongQueries != 0, Signed: p.Features&view.FeatureSignedQueries != 0,
		}
	}
	return peers
}

// Neighborhood returns the node's live peers.
func (a asker) Neighborhood(ctx context.Context) (*fanout.Neighborhood, error) {
	return a.peers.Neighborhood(ctx)
}

// Warm reports whether a connection for queries to the peer is open.
func (a asker) Warm(id pki.ID) bool {
	m := a.member.Load()
	return m != nil && m.pool.Warm(id)
}

// Ask sends a query to a peer.
func (a asker) Ask(ctx context.Context, to pki.ID, r fanout.Request, accepted func(seen bool)) (fanout.Response, error) {
	m, err := a.membership()
	if err != nil {
		return fanout.Response{}, err
	}
	s, err := a.peers.Get(ctx)
	if err != nil {
		return fanout.Response{}, err
	}
	peer, ok := s.Get(to)
	if !ok {
		return fanout.Response{}, ErrNoPeer // it has left the view since the query began
	}
	response, err := m.pool.Query(ctx, to, peer.Paths(), r, accepted)
	if why, rejected := transport.Shunned(err); rejected {
		a.offer(func(now time.Time, machine *gossip.Machine) { machine.Shunned(now, to, why) })
		if rejection, ok := ctx.Value(rejectionKey{}).(*atomic.Pointer[string]); ok {
			rejection.Store(&why)
		}
	}
	return response, err
}

// Links returns the node's gossip connections.
func (a asker) Links() []fanout.Link {
	m := a.member.Load()
	if m == nil {
		return nil
	}
	return m.pool.Links()
}

// Name returns the node's name.
func (a asker) Name() string { return a.cfg.Load().Name }
