package fanout

import (
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/base/lists"
)

// A Result holds the answers to a query and says whether they are complete.
type Result struct {
	Answers []Answer // sorted by Hops, then by Elapsed; the local answer comes first
	LeftOut int      // number of answers dropped because of size limits
	Asked   int      // number of peers that this node queried directly
	Seen    int      // number of queried peers that had already received the query
	Failed  int      // number of queried peers that failed or timed out
	Instead int      // number of peers queried as a fallback after a duplicate, failure or delay

	Coverage Coverage // Complete, Partial or Unknown
	Reached  []Member // members that processed the query, with or without a handler; sorted by name
	Missed   []Member // members that did not, each with the reason; sorted by name

	// These fields are set only with Query.RequireAnswers.
	Unanswered []Member // matching members without a successful answer; sorted by name
	Exhaustive bool     // whether the node could determine which members match, so Unanswered has them all
}

// err returns the error for a result that is incomplete because of overload, or that does not meet
// Query.RequireAll. Waited says whether the query had to wait for the local node.
func (r Result) err(requireAll, waited bool) error {
	busy := func(m Member) bool { return m.Reason == Busy }
	overloaded := r.Coverage == Partial && (waited || slices.ContainsFunc(r.Missed, busy))
	firstFailed := slices.IndexFunc(r.Answers, func(a Answer) bool { return a.Error != "" })
	switch {
	case overloaded && requireAll:
		return fmt.Errorf("%w: %w: %s", ErrIncomplete, ErrBusy, r.gap())
	case overloaded:
		return fmt.Errorf("%w: %s", ErrBusy, r.gap())
	case !requireAll:
		return nil
	case r.Coverage != Complete:
		return fmt.Errorf("%w: %s", ErrIncomplete, r.gap())
	case firstFailed >= 0:
		return fmt.Errorf("%w: the handler on %s failed: %q", ErrIncomplete, r.Answers[firstFailed].Name, r.Answers[firstFailed].Error)
	}
	return nil
}

// gap describes what a result that is not complete lacks.
func (r Result) gap() string {
	const maxNamed = 5
	switch {
	case len(r.Missed) > 0:
		names := lists.Map(r.Missed, func(m Member) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) })
		return "missed " + lists.JoinFirst(names, maxNamed)
	case r.Coverage == Partial:
		return "part of the result did not arrive in time or exceeded a size limit"
	}
	return "cannot confirm that the query reached every member"
}
