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

	// Truncated means that part of the result was too late or too large, so Missed may lack members.
	Truncated bool

	// Unanswered lists the members that make Node.Query fail, sorted by name. With Query.RequireAnswers, those are
	// all matching members without a successful answer, and Exhaustive says whether the node could tell which match.
	Unanswered []Member
	Exhaustive bool
}

// overload returns ErrBusy if the result is partial because of overload. Waited says whether the query had to wait for
// the local node.
func (r Result) overload(waited bool) error {
	const maxNamed = 5
	busy := func(m Member) bool { return m.Reason == Busy }
	switch {
	case r.Coverage != Partial, !waited && !slices.ContainsFunc(r.Missed, busy):
		return nil
	case len(r.Missed) == 0:
		return fmt.Errorf("%w: part of the result did not arrive in time or exceeded a size limit", ErrBusy)
	}
	names := lists.Map(r.Missed, func(m Member) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) })
	return fmt.Errorf("%w: missed %s", ErrBusy, lists.JoinFirst(names, maxNamed))
}
