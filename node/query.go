package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// HandleQuery registers h as the handler for queries with the given name. Any member can send such
// a query. A name consists of 1 to 63 lowercase letters, digits, hyphens and dots, and can be
// registered only once. See [QueryHandler] for an example and package [fanout] for the limits.
//
// A node forwards queries to its peers even if it has no handler for them.
func (n *Node) HandleQuery(name string, h fanout.Handler) error {
	if n.life.over() {
		return ErrStopped
	}
	return n.queries.Handle(name, h)
}

// Query runs q on this node and sends it to a few peers from the query order, which forward it in
// turn. It blocks until all queried peers have responded or q.Budget expires, and returns the
// answers received by then. The result can be incomplete even if the error is nil. Nodes without a
// handler for q.Name are omitted unless q.Links is set.
//
// Query returns [ErrInvalid] if q is invalid, and [ErrBusy] if this node has too many queries in
// progress.
func (n *Node) Query(ctx context.Context, q fanout.Query) (fanout.Result, error) {
	if _, err := n.membership(); err != nil {
		return fanout.Result{}, fmt.Errorf("query: %w", err)
	}
	r, err := n.queries.Query(ctx, q)
	switch {
	case errors.Is(err, fanout.ErrQuery):
		err = also{err, ErrInvalid}
	case errors.Is(err, fanout.ErrBusy):
		err = also{err, ErrBusy}
	}
	if err != nil {
		return r, fmt.Errorf("query: %w", err)
	}
	return r, nil
}

// asker is the node as its queries see it.
type asker struct{ *Node }

// Peers is the query order of now.
func (a asker) Peers() []fanout.Peer {
	places := a.Order()
	peers := make([]fanout.Peer, len(places))
	for i, p := range places {
		peers[i] = fanout.Peer{ID: p.ID, Rank: p.Rank, Distance: p.Distance, P99: p.P99, Long: p.Features&view.FeatureLongQueries != 0}
	}
	return peers
}

// Warm tells whether there is a connection to a peer.
func (a asker) Warm(id pki.ID) bool {
	m := a.member.Load()
	return m != nil && m.pool.Warm(id)
}

// Ask passes a question on, over the connection of programs: answers can be long, and gossip must not wait for them.
func (a asker) Ask(ctx context.Context, to pki.ID, r fanout.Request, accepted func(seen bool)) (fanout.Response, error) {
	m, err := a.membership()
	if err != nil {
		return fanout.Response{}, err
	}
	for _, p := range a.Order() {
		if p.ID == to {
			newest := func(ctx context.Context) []string { return a.addressesOf(ctx, to) }
			return transport.AskQuery(ctx, m.pool.Channel(to, p.Addresses, newest), r, accepted)
		}
	}
	return fanout.Response{}, ErrNoPeer // it has left the order meanwhile
}

// Links are whom gossip is connected to.
func (a asker) Links() []fanout.Link {
	m := a.member.Load()
	if m == nil {
		return nil
	}
	return m.pool.Links()
}

// Name is the node's.
func (a asker) Name() string { return a.cfg.Load().Name }
