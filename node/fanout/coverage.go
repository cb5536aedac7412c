package fanout

import (
	"fmt"

	"github.com/g2g-net/g2g/pki"
)

// Coverage says whether a query reached every member. Only server-mode members that are not dead
// count, because the others cannot be queried.
type Coverage uint8

// The values of [Coverage].
const (
	// Unknown means that no member is known to be missing, but some may be. The query had an
	// explicit fan-out, or started on an isolated node.
	Unknown Coverage = iota

	// Complete means that every member processed the query and that no answer was dropped.
	Complete

	// Partial means that a member was missed or an answer was dropped.
	Partial
)

// String returns "unknown", "complete" or "partial".
func (c Coverage) String() string {
	switch c {
	case Complete:
		return "complete"
	case Partial:
		return "partial"
	}
	return "unknown"
}

// MarshalText returns the same text as String.
func (c Coverage) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// A Reason says why a query missed a member. The zero value means that the member was reached.
type Reason uint8

// The values of [Reason]. If nodes report different reasons for one member, the last in this list
// applies.
const (
	NotRelayed    Reason = iota + 1 // no node could forward the query to it within the time and hop limits
	Lost                            // it received the query, but a relay did not return its answer
	Late                            // its heartbeat is late, so it was not queried
	Unreachable                     // the call to it failed
	Timeout                         // it or its handler did not respond within the budget
	TooLarge                        // the payload or its answer exceeded a size limit
	Busy                            // it was processing too many other queries
	NoHandler                       // it has no handler for the query; only in Result.Unanswered
	HandlerFailed                   // its answer is an error; only in Result.Unanswered
	Dead                            // it is dead or stopped, so it was not queried; only in Result.Unanswered
	Refused                         // its handler does not accept the sender; only in Result.Unanswered
)

// String returns a lowercase word or two, such as "timeout" or "too large".
func (r Reason) String() string {
	if r > Refused {
		return fmt.Sprintf("reason %d", uint8(r))
	}
	return [...]string{
		"", "not relayed", "lost", "late", "unreachable", "timeout", "too large", "busy",
		"no handler", "handler failed", "dead", "refused",
	}[r]
}

// MarshalText returns the same text as String.
func (r Reason) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// A Member is a node that a query reached or missed.
type Member struct {
	ID     pki.ID
	Name   string
	Reason Reason // why it was missed; zero if it was reached

	// Excused means that a query succeeds without this member's answer, unless it sets RequireAnswers. The member
	// lacks the tags or the handler, has left, or joined with a standing token and has stopped responding.
	Excused bool
}
