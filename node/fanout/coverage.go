package fanout

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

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

// size is an upper bound on the member's encoded size.
func (m Member) size() int {
	const frame = 14
	return frame + len(m.ID) + len(m.Name)
}

func (m Member) check() error {
	if m.ID.IsZero() {
		return errors.New("member has no node ID")
	}
	if err := pki.CheckName(m.Name); err != nil {
		return fmt.Errorf("member: %w", err)
	}
	return nil
}

// A roster tracks which members a query has reached.
//
// Every node lists each of its neighbors as missed until it learns that the neighbor was reached,
// and passes its list up with its answers. If no entry is still marked missed at the originating
// node, the reached nodes have no link to any other node, so the query is complete. This holds even
// if a relay fails after it has forwarded the query.
type roster struct {
	members map[pki.ID]Member
	opaque  bool // part of the network was sampled, so members may be absent from the list
	partial bool // something was lost that the list does not name
}

// note records that m was reached, or why it may have been missed. It reports whether m is new.
func (r *roster) note(m Member) bool {
	before, known := r.members[m.ID]
	// Reaching a member is final. Among the reasons for missing it, the highest applies. Of equal ones, an excuse
	// applies, because a node of release 0.8 never gives one.
	excuses := m.Reason == before.Reason && m.Excused
	supersedes := before.Reason != 0 && (m.Reason == 0 || m.Reason > before.Reason || excuses)
	switch {
	case known && !supersedes:
		return false
	case !known && len(r.members) >= MaxMembers:
		r.partial = true
		return false
	case r.members == nil:
		r.members = map[pki.ID]Member{}
	}
	r.members[m.ID] = m
	return !known
}

func (r *roster) reached(id pki.ID) bool {
	m, ok := r.members[id]
	return ok && m.Reason == 0
}

// absorb adds the coverage of a peer's response: a Partial or Unknown response makes the roster so too.
func (r *roster) absorb(c Coverage) {
	r.partial = r.partial || c == Partial
	r.opaque = r.opaque || c == Unknown
}

// coverage returns Complete if the roster lists every member that matters, even if it lists some as
// missed. It returns Partial if something was lost without being listed, and Unknown if part of the
// network was only sampled.
func (r *roster) coverage() Coverage {
	switch {
	case r.partial:
		return Partial
	case r.opaque:
		return Unknown
	}
	return Complete
}

// split returns the reached and the missed members, each sorted by name.
func (r *roster) split() (reached, missed []Member) {
	reached = make([]Member, 0, len(r.members))
	for _, m := range r.members {
		switch {
		case m.Reason == 0:
			reached = append(reached, m)
		case m.Reason == Lost && r.opaque:
			// A sampling relay does not list the nodes that had no answer, so this member may have been
			// reached. It goes in neither list.
		default:
			missed = append(missed, m)
		}
	}
	byName := func(a, b Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) }
	slices.SortFunc(reached, byName)
	slices.SortFunc(missed, byName)
	return reached, missed
}
