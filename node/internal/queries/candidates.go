package queries

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

// maxNamed limits how many peers an error names.
const maxNamed = 8

// A candidate is a member that has or had the wanted name, or has the wanted ID prefix. It may be this node.
type candidate struct {
	naming.Member
	id    pki.ID
	chain pki.Chain

	// The other fields are zero for a member outside the view.
	record     *view.MemberRecord
	state      view.State
	listed     bool // see view.Entry.Listed
	responsive bool
}

// candidates returns the members that text can refer to. It includes the absent ones in the record of admissions, which
// outlasts the view, g2g forget and restarts.
func (q *Queries) candidates(ctx context.Context, text string) (found []candidate, err error) {
	if _, err := q.Self.Require(); err != nil {
		return nil, err
	}

	err = q.Self.DoWithOrder(ctx, func(now time.Time, m *gossip.Machine) {
		for _, r := range m.Namesakes(now, text) {
			c := q.newCandidate(now, r)
			c.locate(now, m)
			found = append(found, c)
		}
	})
	return found, err
}

// newCandidate describes the member with the admission record r.
func (q *Queries) newCandidate(now time.Time, r records.Admission) candidate {
	id := r.Chain.Subject().ID()
	m := naming.Member{ID: id.String(), Name: r.Name, Former: r.Former, Seen: r.Seen}

	ends, err := q.Self.Trust().Revocations.Judge(r.Chain)
	switch {
	case err != nil || pki.Over(ends, now) != nil:
		m.State = naming.Removed
	case r.Running:
		m.State = naming.Running
	}
	if ends != 0 {
		m.Issuer = r.Chain.Nominator().String()
		m.Roles = q.Self.RolesOf(r.Chain).Names()
	}
	return candidate{Member: m, id: id, chain: r.Chain}
}

// locate adds what the view knows of c.
func (c *candidate) locate(now time.Time, m *gossip.Machine) {
	if own := m.MemberRecord(); own.ID == c.id {
		c.record = own
		c.state = view.Alive
		c.listed = true
		c.responsive = true
		return
	}

	e := m.Held(c.id)
	if e == nil {
		return
	}
	if triedInVain := e.State == view.Unheard && e.Instead; triedInVain {
		return
	}
	c.record = e.MemberRecord
	c.state = e.State
	c.listed = e.Listed()
	c.responsive = e.State == view.Alive && !e.Unreachable
	if !e.State.Fallen() { // it may be running, unlike a namesake that is known to have stopped
		c.Seen = now.UnixMilli()
	}
}

// pick returns the one candidate that text refers to. It returns [core.ErrNoPeer] if that member is not in the view.
func pick(candidates []candidate, text string) (candidate, error) {
	found := naming.Match(candidates, func(c candidate) naming.Member { return c.Member }, text, naming.Connect)
	switch {
	case len(found) > 1:
		return candidate{}, fmt.Errorf("%w: %s; use an ID, or evict a machine that was replaced", core.ErrAmbiguous, list(found, text))
	case len(found) == 0 || found[0].record == nil || !found[0].Is(text):
		return candidate{}, core.ErrNoPeer
	}
	return found[0], nil
}

// list formats the candidates for text. It names at most maxNamed of them, and counts the rest.
func list(candidates []candidate, text string) string {
	texts := lists.Map(candidates, func(c candidate) string {
		details := c.Name
		if c.State == naming.Absent {
			details += ", absent"
		}
		if !c.Is(text) {
			details += ", formerly " + text
		}
		return fmt.Sprintf("%s (%s)", c.ID, details)
	})
	slices.Sort(texts)
	return lists.JoinFirst(texts, maxNamed)
}
