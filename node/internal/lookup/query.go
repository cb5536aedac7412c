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
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Query runs a query. Unless that is a sample, it returns ErrIncomplete if an answer that is due is missing or is an error.
func (f *Finder) Query(ctx context.Context, q fanout.Query) (fanout.Result, error) {
	if q.Fanout != 0 {
		return f.engine.Query(ctx, q)
	}

	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return fanout.Result{}, err
	}

	budget := min(cmp.Or(q.Budget, fanout.DefaultBudget), fanout.MaxBudget)
	if q.RequireAnswers {
		return f.requireAnswers(ctx, s, q, budget)
	}

	deadline := time.Now().Add(budget)
	r, err := f.engine.Query(ctx, q)
	if !wasSent(r, err) {
		return r, err
	}

	l := wire.Lookup{Tags: pki.TagList(q.Tags), Lost: true}
	r.Unanswered = f.overdue(ctx, deadline, s, l, &r)
	switch {
	case len(r.Unanswered) > 0:
		return r, incomplete(errors.New(describeUnanswered(r.Unanswered)), err)
	case r.Truncated:
		return r, incomplete(errors.New("part of it did not arrive in time or exceeded a size limit"), err)
	case r.Coverage == fanout.Unknown:
		return r, incomplete(errors.New("this node cannot reach any peer"), err)
	}
	return r, err
}

// wasSent reports whether a query that ended with err has a result.
func wasSent(r fanout.Result, err error) bool { return err == nil || len(r.Reached)+len(r.Missed) > 0 }

// incomplete returns ErrIncomplete with its cause, and with the engine's own error if there is one.
func incomplete(why, err error) error {
	if err != nil {
		why = fmt.Errorf("%w; %w", why, err)
	}
	return fmt.Errorf("%w: %w", fanout.ErrIncomplete, why)
}

// requireAnswers runs a query with RequireAnswers. A query's result does not say which members match or are dead, so it
// lists the matching members at the same time. The view cannot replace that listing, because it may lack a member or its
// newest tags.
func (f *Finder) requireAnswers(ctx context.Context, s *ViewSnapshot, q fanout.Query, budget time.Duration) (fanout.Result, error) {
	// The listing first waits for the event loop. That must not delay the result beyond the query's budget.
	deadline := time.Now().Add(budget)
	listCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	var listing Listing
	l := wire.Lookup{Tags: pki.TagList(q.Tags), Lost: true}
	listed := make(chan error, 1)
	go func() {
		var err error
		listing, err = f.list(listCtx, l, budget)
		listed <- err
	}()

	q.RequireAnswers = false
	r, err := f.engine.Query(ctx, q)
	if !wasSent(r, err) {
		return r, err
	}

	why := <-listed
	lost := takeLost(&listing, s, r)
	overdue := f.overdue(ctx, deadline, s, l, &r)
	r.Unanswered = unanswered(s, l, listing, r)
	markExcused(r.Unanswered, overdue, listing)
	r.Exhaustive = listing.Exhaustive && listing.Coverage != fanout.Unknown && len(lost) == 0

	// The end of the listing's budget must not look like the end of the caller's context.
	listedTooLate := errors.Is(why, context.DeadlineExceeded) && ctx.Err() == nil
	switch {
	case len(r.Unanswered) > 0:
		why = errors.New(describeUnanswered(r.Unanswered))
	case listedTooLate:
		why = errors.New("cannot tell which members match: this node was too slow to list them")
	case why != nil: // the listing has failed
	case len(lost) > 0:
		why = errors.New("cannot tell which members match: " + nameSome(lost) + " went silent and did not return")
	case !r.Exhaustive:
		why = errors.New("cannot tell which members match: " + gap(s, fanout.Result{Coverage: listing.Coverage, Missed: listing.Missed}))
	case !slices.ContainsFunc(r.Answers, func(a fanout.Answer) bool { return !a.Unknown }):
		why = errors.New("no member matches")
	default:
		return r, err
	}
	return r, incomplete(why, err)
}

// markExcused marks the unanswered members that would not fail the query without RequireAnswers. The listing adds the
// deaths that only other nodes know of, on which a client or a new member depends.
func markExcused(unanswered, overdue []fanout.Member, listing Listing) {
	counts := map[pki.ID]bool{}
	for _, m := range overdue {
		counts[m.ID] = true
	}
	died := map[pki.ID]bool{}
	for _, r := range listing.Records {
		died[r.ID] = r.Died
	}

	for i, m := range unanswered {
		diedElsewhere := died[m.ID] && m.Reason == fanout.Dead
		unanswered[i].Excused = !counts[m.ID] && !diedElsewhere
	}
}

// describeUnanswered names the members without a successful answer, and tells those that answered with an error from the others.
func describeUnanswered(members []fanout.Member) string {
	var silent, failed []fanout.Member
	for _, m := range members {
		if m.Reason == fanout.HandlerFailed || m.Reason == fanout.Refused {
			failed = append(failed, m)
		} else {
			silent = append(silent, m)
		}
	}

	var clauses []string
	if len(silent) > 0 {
		clauses = append(clauses, "no answer from "+nameMissed(silent))
	}
	if len(failed) > 0 {
		clauses = append(clauses, "an error from "+nameMissed(failed))
	}
	return strings.Join(clauses, "; ")
}

// takeLost removes the records of lost members from a listing. It keeps only those that are known to match the query
// and that neither the view nor the query has found. It returns the names of the lost members that were not found and
// of which it is unknown whether they match.
func takeLost(listing *Listing, s *ViewSnapshot, r fanout.Result) (names []string) {
	listing.Records = slices.DeleteFunc(listing.Records, func(m wire.Record) bool {
		// Keep an ordinary record, and remove that of a lost member that has turned up.
		if e, _ := s.Get(m.ID); !m.Lost() || e.Listed || slices.ContainsFunc(r.Reached, func(o fanout.Member) bool { return o.ID == m.ID }) {
			return m.Lost()
		}
		if m.State != view.Left { // see wire.ExpectedRecord
			names = append(names, m.Name)
		}
		return m.State != view.Left
	})
	return names
}

// unanswered returns the members that match l and have no successful answer in r, sorted by name.
func unanswered(s *ViewSnapshot, l wire.Lookup, listing Listing, r fanout.Result) []fanout.Member {
	due := map[pki.ID]fanout.Member{}
	evicted := map[pki.ID]bool{}
	stateReasons := map[view.State]fanout.Reason{view.Late: fanout.Late, view.Dead: fanout.Dead, view.Left: fanout.Dead}

	// An answer is due from every matching server that is not evicted.
	for _, m := range append(listing.Records, recordOf(s.Self, true)) {
		evicted[m.ID] = m.State == view.Evicted
		if m.Mode == pki.Server && !evicted[m.ID] && matches(l, m.MemberRecord) {
			due[m.ID] = fanout.Member{ID: m.ID, Name: m.Name, Reason: cmp.Or(stateReasons[m.State], fanout.NotRelayed)}
		}
	}

	// The query's own result has more exact reasons, and may name members that the listing lacks.
	for _, m := range slices.Concat(r.Reached, r.Missed) {
		e, known := s.Get(m.ID)
		missed := m.Reason != 0 && !evicted[m.ID]
		if missed && len(l.Tags) > 0 {
			missed = known && matches(l, e.MemberRecord) // only its member record shows whether it has the tags
		}
		if _, listed := due[m.ID]; listed || missed {
			m.Reason = cmp.Or(m.Reason, fanout.NoHandler)
			due[m.ID] = m
		}
	}

	// A successful answer settles a member. A failed one replaces its reason.
	for _, a := range r.Answers {
		if a.Error != "" {
			due[a.ID] = failureOf(a)
		} else if !a.Unknown {
			delete(due, a.ID)
		}
	}
	return sortedByName(due)
}

// failureOf returns the member whose answer is an error.
func failureOf(a fanout.Answer) fanout.Member {
	if _, refused := reason.Match(reason.RefusedFormat, a.Error); refused {
		return fanout.Member{ID: a.ID, Name: a.Name, Reason: fanout.Refused}
	}
	return fanout.Member{ID: a.ID, Name: a.Name, Reason: fanout.HandlerFailed}
}

func sortedByName(members map[pki.ID]fanout.Member) []fanout.Member {
	byName := func(a, b fanout.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) }
	return slices.SortedFunc(maps.Values(members), byName)
}
