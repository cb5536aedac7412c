package queries

import (
	"context"
	"errors"
	"slices"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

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
