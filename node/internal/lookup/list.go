package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/overlay"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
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
func (f *Finder) askAll(ctx context.Context, l wire.Lookup, budget time.Duration) (*overlay.Snapshot, fanout.Result, error) {
	question, err := wire.EncodeLookup(l)
	if err != nil {
		return nil, fanout.Result{}, fmt.Errorf("%w: %w", fanout.ErrQuery, err)
	}
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return nil, fanout.Result{}, err
	}
	if s.Whole && !l.Admissions { // thousands of admissions take seconds to verify
		budget = cmp.Or(budget, fanout.DefaultBudget)
	}
	result, err := f.engine.List(ctx, question, cmp.Or(budget, largeListBudget))
	if len(result.Reached) > 0 { // the coverage says what is missing
		err = nil
	}
	return s, result, err
}

// List asks every member for the records that match l, and adds the matches in the local view.
func (f *Finder) List(ctx context.Context, l wire.Lookup) (Listing, error) {
	return f.list(ctx, l, 0)
}

func (f *Finder) list(ctx context.Context, l wire.Lookup, budget time.Duration) (Listing, error) {
	s, result, err := f.askAll(ctx, l, budget)
	if err != nil {
		return Listing{}, err
	}
	records := map[pki.ID]wire.Record{}
	for _, a := range result.Answers {
		if r, ok := f.directory.read(l, a); ok && r.ID != s.Self.ID {
			records[r.ID] = r
		}
	}
	for _, e := range s.Entries {
		if !e.Listed || !matches(l, e.Contact) {
			continue
		}
		local := recordOf(e, false)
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
	}, nil
}

// exhaustive reports whether the view makes up for the members that did not answer. It must hold the
// whole network. It does not hold the clients of other nodes, so at least one of each client's
// servers must have answered.
func exhaustive(s *overlay.Snapshot, result fanout.Result) bool {
	if result.Coverage == fanout.Complete {
		return true
	}
	silent := 0
	for _, m := range slices.Concat(result.Reached, result.Missed) {
		e, listed := s.Get(m.ID)
		if !listed && m.ID != s.Self.ID {
			return false
		}
		if m.Reason != 0 && !e.Unreachable { // clients do not stay with a server that cannot be called
			silent++
		}
	}
	return s.Whole && !s.Isolated && result.LeftOut == 0 && silent < gossip.ClientServers
}

// Query runs a query, and implements its RequireAnswers. A query's result does not say which members
// match or are dead, so Query lists the matching members at the same time.
func (f *Finder) Query(ctx context.Context, q fanout.Query) (fanout.Result, error) {
	if !q.RequireAnswers || q.Fanout != 0 {
		return f.engine.Query(ctx, q)
	}
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return fanout.Result{}, err
	}
	listCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var listing Listing
	l, listed := wire.Lookup{Tags: pki.TagList(q.Tags)}, make(chan error, 1)
	budget := min(cmp.Or(q.Budget, fanout.DefaultBudget), fanout.MaxBudget)
	go func() {
		var err error
		listing, err = f.list(listCtx, l, budget)
		listed <- err
	}()
	q.RequireAnswers = false
	r, err := f.engine.Query(ctx, q)
	if err != nil && len(r.Reached)+len(r.Missed) == 0 { // it was not sent
		return r, err
	}
	why := <-listed
	r.Unanswered, r.Exhaustive = unanswered(s, l, listing, r), listing.Exhaustive && listing.Coverage != fanout.Unknown
	switch {
	case len(r.Unanswered) > 0:
		why = errors.New("no answer from " + nameMissed(r.Unanswered))
	case why != nil:
	case !r.Exhaustive:
		why = errors.New("cannot tell which members match: " + gap(s, fanout.Result{Coverage: listing.Coverage, Missed: listing.Missed}))
	case !slices.ContainsFunc(r.Answers, func(a fanout.Answer) bool { return !a.Unknown }):
		why = errors.New("no member matches")
	default:
		return r, err
	}
	if err != nil {
		why = fmt.Errorf("%w; %w", why, err)
	}
	return r, fmt.Errorf("%w: %w", fanout.ErrIncomplete, why)
}

// unanswered returns the members that match l and have no successful answer in r, sorted by name.
func unanswered(s *overlay.Snapshot, l wire.Lookup, listing Listing, r fanout.Result) []fanout.Member {
	due, gone := map[pki.ID]fanout.Member{}, map[pki.ID]bool{}
	stateReasons := map[view.State]fanout.Reason{view.Late: fanout.Late, view.Dead: fanout.Dead}
	for _, m := range append(listing.Records, recordOf(s.Self, true)) {
		gone[m.ID] = m.State == view.Left || m.State == view.Evicted
		if m.Mode == pki.Server && !gone[m.ID] && matches(l, m.Contact) {
			due[m.ID] = fanout.Member{ID: m.ID, Name: m.Name, Reason: cmp.Or(stateReasons[m.State], fanout.NotRelayed)}
		}
	}
	for _, m := range slices.Concat(r.Reached, r.Missed) {
		e, known := s.Get(m.ID)
		missed := m.Reason != 0 && !gone[m.ID] && (len(l.Tags) == 0 || known && matches(l, e.Contact))
		if _, listed := due[m.ID]; listed || missed {
			m.Reason = cmp.Or(m.Reason, fanout.NoHandler)
			due[m.ID] = m
		}
	}
	for _, a := range r.Answers {
		switch {
		case strings.HasPrefix(a.Error, "refused: "): // see fanout.Refusal
			due[a.ID] = fanout.Member{ID: a.ID, Name: a.Name, Reason: fanout.Refused}
		case a.Error != "":
			due[a.ID] = fanout.Member{ID: a.ID, Name: a.Name, Reason: fanout.HandlerFailed}
		case !a.Unknown:
			delete(due, a.ID)
		}
	}
	return slices.SortedFunc(maps.Values(due), func(a, b fanout.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
}
