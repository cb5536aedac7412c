package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// memberSize returns an upper bound on the member's encoded size.
func memberSize(m fanout.Member) int {
	const frame = 14
	return frame + len(m.ID) + len(m.Name)
}

func checkMember(m fanout.Member) error {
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
// if a relay fails after it has forwarded the query. In a small network, the same rule detects that the
// originator's view is stale.
type roster struct {
	members map[pki.ID]fanout.Member
	opaque  bool // part of the network was sampled, so members may be absent from the list
	partial bool // something was lost that the list does not name
}

// note records that m was reached, or why it may have been missed. It reports whether m is new.
func (r *roster) note(m fanout.Member) bool {
	before, known := r.members[m.ID]
	// Reaching a member is final. Among the reasons for missing it, the highest applies. Of equal ones, an excuse
	// applies, because a node of release 0.8 never gives one.
	excuses := m.Reason == before.Reason && m.Excused
	supersedes := before.Reason != 0 && (m.Reason == 0 || m.Reason > before.Reason || excuses)
	switch {
	case known && !supersedes:
		return false
	case !known && len(r.members) >= fanout.MaxMembers:
		r.partial = true
		return false
	case r.members == nil:
		r.members = map[pki.ID]fanout.Member{}
	}
	r.members[m.ID] = m
	return !known
}

func (r *roster) reached(id pki.ID) bool {
	m, ok := r.members[id]
	return ok && m.Reason == 0
}

// absorb adds the coverage of a peer's response: a Partial or Unknown response makes the roster so too.
func (r *roster) absorb(c fanout.Coverage) {
	r.partial = r.partial || c == fanout.Partial
	r.opaque = r.opaque || c == fanout.Unknown
}

// coverage returns Complete if the roster lists every member that matters, even if it lists some as
// missed. It returns Partial if something was lost without being listed, and Unknown if part of the
// network was only sampled.
func (r *roster) coverage() fanout.Coverage {
	switch {
	case r.partial:
		return fanout.Partial
	case r.opaque:
		return fanout.Unknown
	}
	return fanout.Complete
}

// split returns the reached and the missed members, each sorted by name.
func (r *roster) split() (reached, missed []fanout.Member) {
	reached = make([]fanout.Member, 0, len(r.members))
	for _, m := range r.members {
		switch {
		case m.Reason == 0:
			reached = append(reached, m)
		case m.Reason == fanout.Lost && r.opaque:
			// A sampling relay does not list the nodes that had no answer, so this member may have been
			// reached. It goes in neither list.
		default:
			missed = append(missed, m)
		}
	}
	byName := func(a, b fanout.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) }
	slices.SortFunc(reached, byName)
	slices.SortFunc(missed, byName)
	return reached, missed
}
