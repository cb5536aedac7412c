package queries

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

// ResolveServer returns the server-mode member with the given name, ID or ID prefix, or this node. In a network larger
// than the view, it checks that the member responds and otherwise looks for another match.
func (q *Queries) ResolveServer(ctx context.Context, text string) (pki.ID, error) {
	text = naming.FoldName(text)
	q.awaitNamesakes(ctx, text)

	c, err := q.resolve(ctx, text)
	if err == nil && c.id != q.Self.ID() && c.record.Mode != pki.Server {
		err = fmt.Errorf("%w: %s-mode members do not accept connections", core.ErrNoPort, c.record.Mode)
	}
	return c.id, err
}

// awaitNamesakes gives a node that has just started time to meet its peers, if one of them may have a name instead of
// the member that the node would choose now. That is so for the node's own name, and for that of an absent pod.
func (q *Queries) awaitNamesakes(ctx context.Context, name string) {
	if q.Life.Settled.Reached() {
		return
	}
	known, err := q.candidates(ctx, name)
	if err != nil {
		return // the caller's own search reports it
	}
	running := slices.ContainsFunc(known, func(c candidate) bool { return c.State == naming.Running })
	pod := slices.ContainsFunc(known, func(c candidate) bool { return c.Issuer != "" && c.Name == name })
	mayBeReplaced := pod && !running
	if name != q.Settings().Name && !mayBeReplaced {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, lookupPatience)
	defer cancel()
	_ = q.Self.Await(ctx, core.PeerPoll, func(_ time.Time, m *gossip.Machine) bool { return m.Converged() })
}

// resolve is like ResolveServer, for a member in any mode. The text must have passed [naming.FoldName].
func (q *Queries) resolve(ctx context.Context, text string) (candidate, error) {
	c, err := q.find(ctx, text)
	inView := err == nil || errors.Is(err, core.ErrAmbiguous)
	failed := !inView && !errors.Is(err, core.ErrNoPeer)
	if text == "" || failed {
		return c, err
	}
	liveClient := err == nil && c.record.Mode == pki.Client && !c.state.Fallen()
	if c.id == q.Self.ID() || liveClient {
		return c, err
	}

	found, lookupErr := q.lookUp(ctx, wire.Lookup{Peer: text}, inView)
	switch {
	case len(found) == 0 && !inView && lookupErr != nil:
		return candidate{}, lookupErr
	case len(found) == 0 && inView:
		return c, err
	}
	return q.find(ctx, text)
}

// find returns the listed peer, or the node itself, that text refers to.
func (q *Queries) find(ctx context.Context, text string) (candidate, error) {
	known, err := q.candidates(ctx, text)
	if err != nil {
		return candidate{}, fmt.Errorf("peers: %w", err)
	}
	c, err := pick(q.afterReplacement(ctx, text, known), text)
	if err == nil && !c.listed {
		return candidate{}, core.ErrNoPeer
	}
	return c, err
}
