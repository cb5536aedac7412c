package lookup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// largeListBudget replaces the default budget of a query in a network larger than the view.
const largeListBudget = 5 * time.Second

// A Listing holds the members of the whole network that match a lookup.
type Listing struct {
	Records  []wire.Record // sorted by name, then by ID; without the local node
	Coverage fanout.Coverage
	Reached  int
	Missed   []fanout.Member

	// Exhaustive is true if the coverage is complete, or if the view holds the whole network and so
	// makes up for the members that did not answer.
	Exhaustive bool
}

// askAll sends a lookup to every member. A zero budget selects one that suits the network's size.
func (f *Finder) askAll(ctx context.Context, l wire.Lookup, budget time.Duration) (*ViewSnapshot, fanout.Result, error) {
	question, err := wire.EncodeLookup(l)
	if err != nil {
		return nil, fanout.Result{}, fmt.Errorf("%w: %w", fanout.ErrQuery, err)
	}
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return nil, fanout.Result{}, err
	}
	// A small network needs only the default budget, except for admissions, thousands of which take seconds to verify.
	if s.Whole && !l.Admissions {
		budget = cmp.Or(budget, fanout.DefaultBudget)
	}
	result, err := f.engine.List(ctx, question, cmp.Or(budget, largeListBudget))
	if len(result.Reached) > 0 { // a partial result is no error, because its coverage says what is missing
		err = nil
	}
	return s, result, err
}

// List asks every member for the records that match l, and adds the matches in the local view.
func (f *Finder) List(ctx context.Context, l wire.Lookup) (Listing, error) {
	return f.list(ctx, l, 0)
}

// list is List with a time budget. A zero budget selects one that suits the network's size.
func (f *Finder) list(ctx context.Context, l wire.Lookup, budget time.Duration) (Listing, error) {
	s, result, err := f.askAll(ctx, l, budget)
	if err != nil {
		return Listing{}, err
	}
	return f.merge(l, s, result), nil
}

// merge combines the answers to l with the matches in the local view.
func (f *Finder) merge(l wire.Lookup, s *ViewSnapshot, result fanout.Result) Listing {
	records := map[pki.ID]wire.Record{}
	// Keep the highest-ranking report about each member other than this node.
	for _, a := range result.Answers {
		if r, ok := f.directory.read(l, a); ok && r.ID != s.Self.ID && (records[r.ID].MemberRecord == nil || rank(r) > rank(records[r.ID])) {
			records[r.ID] = r
		}
	}

	for _, e := range s.Entries {
		if !e.Listed || !matches(l, e.MemberRecord) {
			continue
		}
		local := listed(l, e)
		if reported, ok := records[e.ID]; !ok || rank(local) > rank(reported) {
			records[e.ID] = local
		}
	}

	return Listing{
		Records: slices.SortedFunc(maps.Values(records), func(a, b wire.Record) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
		}),
		Coverage: result.Coverage, Reached: len(result.Reached), Missed: result.Missed,
		Exhaustive: exhaustive(s, result),
	}
}

// exhaustive reports whether the view makes up for the members that did not answer. It must hold the
// whole network. It does not hold the clients of other nodes, so at least one of each client's
// servers must have answered.
func exhaustive(s *ViewSnapshot, result fanout.Result) bool {
	if result.Coverage == fanout.Complete {
		return true
	}
	silentServers := 0
	for _, m := range slices.Concat(result.Reached, result.Missed) {
		e, listed := s.Get(m.ID)
		if !listed && m.ID != s.Self.ID {
			return false
		}
		if m.Reason != 0 && !e.Unreachable { // clients do not stay with a server that cannot be called
			silentServers++
		}
	}
	return s.Whole && !s.Isolated && result.LeftOut == 0 && silentServers < gossip.ClientServers
}
