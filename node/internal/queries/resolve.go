package queries

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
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

// maxSearches limits the searches for one name, each of which can find another namesake that is not allowed.
const maxSearches = 3

// ResolveAmong is like [Queries.ResolveServer] among the members that are allowed. A namesake that is not allowed neither
// hides such a member nor makes the name ambiguous. It is returned only if no allowed member matches, so that the caller
// can report a denial.
func (q *Queries) ResolveAmong(ctx context.Context, text string, allowed func(pki.ID, pki.Chain) bool) (*view.MemberRecord, error) {
	callable := func(c candidate) bool {
		return c.record != nil && c.record.Mode == pki.Server && c.State != naming.Removed && c.Is(text)
	}

	var matches, others []candidate
	exhausted := false // the last search has found nothing
	for searches := 0; ; searches++ {
		all, err := q.candidates(ctx, text)
		if err != nil {
			return nil, err
		}

		all = q.afterReplacement(ctx, text, all)
		matches = lists.Filter(all, func(c candidate) bool { return allowed(c.id, c.chain) })
		others = lists.Filter(all, func(c candidate) bool { return callable(c) && !allowed(c.id, c.chain) })
		responds := slices.ContainsFunc(matches, func(c candidate) bool { return callable(c) && c.responsive })
		if exhausted || searches == maxSearches || responds {
			break
		}

		l := wire.Lookup{Peer: text}
		for _, c := range others[:min(len(others), maxNamed)] {
			l.Known = append(l.Known, wire.Version{Node: c.id.Prefix(), Sequence: c.record.Sequence})
		}
		inView := slices.ContainsFunc(all, callable)
		found, err := q.lookUp(ctx, l, inView)
		if err != nil && !inView {
			return nil, err
		}
		// The view is read again in any case, because a starting node may have met its first peers while lookUp waited.
		exhausted = len(found) == 0
	}

	chosen, err := pick(matches, text)
	switch {
	case errors.Is(err, core.ErrAmbiguous):
		return nil, err
	case callable(chosen):
		return chosen.record, nil
	case len(others) > 0:
		return others[0].record, nil
	}
	return nil, core.ErrNoPeer
}
