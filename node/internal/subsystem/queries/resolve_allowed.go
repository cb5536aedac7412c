package queries

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// maxSearches limits the searches for one name, each of which can find another namesake that is not allowed.
const maxSearches = 3

// A candidate is a member that has the wanted name or ID prefix.
type candidate struct {
	Peer
	record     *view.Contact
	responsive bool
}

// ResolveAmong returns the server-mode member, possibly this node, that has a name or ID prefix and is allowed. A namesake
// that is not allowed neither hides that member nor makes the name ambiguous. It is returned only if no allowed member
// matches, so that the caller can report a denial.
func (q *Queries) ResolveAmong(ctx context.Context, text string, allowed func(*view.Contact) bool) (*view.Contact, error) {
	var matches, others []candidate
	exhausted := false // the last search has found nothing
	for searches := 0; ; searches++ {
		all, err := q.candidates(ctx, text)
		if err != nil {
			return nil, err
		}

		matches = lists.Filter(all, func(c candidate) bool { return allowed(c.record) })
		others = lists.Filter(all, func(c candidate) bool { return !allowed(c.record) })
		if exhausted || searches == maxSearches || slices.ContainsFunc(matches, func(c candidate) bool { return c.responsive }) {
			break
		}

		l := wire.Lookup{Peer: text}
		for _, c := range others[:min(len(others), maxNamed)] {
			l.Known = append(l.Known, wire.Version{Node: c.ID.Prefix(), Sequence: c.record.Sequence})
		}
		found, err := q.lookUp(ctx, l, len(all) > 0)
		if err != nil && len(all) == 0 {
			return nil, err
		}
		// The view is read again in any case, because a starting node may have met its first peers while lookUp waited.
		exhausted = len(found) == 0
	}

	if len(matches) == 0 && len(others) > 0 {
		return others[0].record, nil
	}
	chosen, err := pick(lists.Map(matches, func(c candidate) Peer { return c.Peer }), text)
	return lists.Find(matches, func(c candidate) bool { return c.ID == chosen.ID }).record, err
}

// candidates returns the server-mode members in the view that have a name or ID prefix, including this node.
func (q *Queries) candidates(ctx context.Context, text string) (found []candidate, err error) {
	if _, err := q.Self.Require(); err != nil {
		return nil, err
	}
	isName := pki.CheckName(text) == nil // formatting every ID would be slow
	matches := func(c *view.Contact) bool {
		return c.Mode == pki.Server && (c.Name == text || (!isName && c.ID.HasPrefix(text)))
	}
	err = q.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		if own := m.Contact(); matches(own) {
			found = append(found, candidate{Peer: Peer{ID: own.ID, Name: own.Name, State: view.Alive}, record: own, responsive: true})
		}
		for _, e := range m.Entries() {
			// A record that a lookup has tried in vain must not make the name of its successor ambiguous.
			onlyTried := e.State == view.Unheard && e.Instead
			if e.State != view.Evicted && !onlyTried && matches(e.Contact) {
				peer := Peer{ID: e.ID, Name: e.Name, State: e.State, Age: now.Sub(e.Seen)}
				found = append(found, candidate{Peer: peer, record: e.Contact, responsive: e.State == view.Alive && !e.Unreachable})
			}
		}
	})
	return found, err
}
