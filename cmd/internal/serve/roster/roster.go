// Package roster derives the member events that keep a handler's list equal to a node's peers.
//
// It compares states instead of following the node's events, so the result is right even if events
// were dropped or the node was not running. The package has no clock, file or goroutine.
package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Kind is the kind of a member event. The first five are also the states of a member.
type Kind string

// Kinds of member events.
const (
	Alive     Kind = "alive"
	Late      Kind = "late"
	Dead      Kind = "dead"
	Left      Kind = "left"
	Evicted   Kind = "evicted"
	Tags      Kind = "tags"
	Forgotten Kind = "forgotten"
)

// Kinds returns all kinds, in the order in which [Tracker.Reconcile] reports them. Removals come
// first, so that they cannot undo the addition of a member with the same name.
func Kinds() []Kind { return []Kind{Dead, Left, Evicted, Forgotten, Alive, Tags, Late} }

// live reports whether a member in this state belongs in a handler's list.
func (k Kind) live() bool { return k == Alive || k == Late }

// A Reason explains a change that is not simply a member entering the state of that name. The
// reason of Forgotten is the member's last state.
type Reason string

// Reasons for a change.
const (
	Moved     Reason = "moved"     // Left, then Alive: the member changed its address or name
	Missing   Reason = "missing"   // Left: the node no longer lists a member that was alive
	Namesake  Reason = "namesake"  // Alive: another member with the same name was removed
	Recovered Reason = "recovered" // Alive: undoes a Late, so it is only for handlers of Late
	Roles     Reason = "roles"     // Left, then Alive: only for handlers that select the member with Member.Roles but not Other
)

const (
	// RestartGrace is how long a restarted node has to find a member again before it is Missing.
	RestartGrace = 8 * time.Second

	// forgetDelay hides the moment in which a returning member is not listed.
	forgetDelay = 2 * time.Second
)

// A Member is a peer as handlers see it.
type Member struct {
	ID      pki.ID
	Name    string
	Address string   // without the port; "-" if the member has none
	Tags    []string // sorted key=value pairs
	Roles   pki.Roles
	State   Kind
}

// A Change is one member event. A removal carries the name, address, tags and roles that were last
// reported for the member, so that a handler finds the entry that it added.
type Change struct {
	Kind   Kind
	Reason Reason
	Member Member
	Other  pki.Roles // for the reason Roles, the member's roles on the other side of the change
}

// A Tracker remembers what was last reported about each member.
type Tracker struct {
	reported map[pki.ID]*record
	handled  func(Kind) bool
}

// A record is what was last reported about one member.
type record struct {
	Member
	restored  bool      // reported before the restart, and not seen since
	keepUntil time.Time // its absence is not reported before this time
}

// NewTracker returns a tracker that continues from a saved journal. Handled reports whether any
// handler runs for a kind of event.
func NewTracker(saved Journal, handled func(Kind) bool) *Tracker {
	t := &Tracker{reported: map[pki.ID]*record{}, handled: handled}
	for id, m := range saved {
		t.reported[id] = &record{Member: m, restored: true}
	}
	return t
}

// Reconcile returns the changes that turn the reported members into the current ones, and records
// them as reported. After a restart, it reports every live member as Alive again.
func (t *Tracker) Reconcile(now time.Time, current []Member) []Change {
	var changes []Change
	present := make(map[pki.ID]bool, len(current))
	for _, m := range current {
		present[m.ID] = true
		changes = append(changes, t.update(now, m)...)
	}
	for id, r := range t.reported {
		if !present[id] {
			changes = append(changes, t.absent(now, r)...)
		}
	}
	return sorted(t.protectNamesakes(changes))
}

// Live returns the changes that announce to a new handler the members that were reported as live.
func (t *Tracker) Live() (changes []Change) {
	for _, r := range t.reported {
		if r.State.live() && !r.restored {
			changes = append(changes, Change{Kind: Alive, Member: r.Member})
		}
		if r.State == Late && !r.restored {
			changes = append(changes, Change{Kind: Late, Member: r.Member})
		}
	}
	return sorted(changes)
}

// sorted sorts changes in place into the order of delivery, and returns them. Changes of the same kind and reason
// end up adjacent, so that one run of a handler can take them all.
func sorted(changes []Change) []Change {
	slices.SortFunc(changes, func(a, b Change) int {
		return cmp.Or(cmp.Compare(a.phase(), b.phase()), cmp.Compare(a.Reason, b.Reason),
			cmp.Compare(a.Member.Name, b.Member.Name), a.Member.ID.Compare(b.Member.ID))
	})
	return changes
}

// phase returns the rank of a change in the order of delivery.
func (c Change) phase() int {
	if c.Reason == Recovered {
		return len(Kinds()) // after Late, which some handlers treat as a removal
	}
	return slices.Index(Kinds(), c.Kind)
}

// update returns the changes for a member that the node lists, and records them as reported.
func (t *Tracker) update(now time.Time, m Member) (changes []Change) {
	r, known := t.reported[m.ID]
	if !known {
		r = &record{Member: m}
		r.State = "" // nothing was reported yet, so any state is a change
		t.reported[m.ID] = r
	}

	old, restored := r.Member, r.restored
	r.restored, r.keepUntil = false, time.Time{}
	if !m.State.live() {
		r.State, r.keepUntil = m.State, now.Add(forgetDelay)
		if old.State != m.State {
			changes = append(changes, Change{Kind: m.State, Member: r.Member})
		}
		return changes
	}

	r.Member = m
	reportedState := old.State // what the handlers know after the changes so far
	switch {
	case reportedState.live() && (old.Name != m.Name || old.Address != m.Address):
		// The handlers must remove the entry with the old name and address, and add a new one.
		old.State, reportedState = Left, Alive
		changes = append(changes, Change{Kind: Left, Reason: Moved, Member: old}, Change{Kind: Alive, Reason: Moved, Member: m})
	case !reportedState.live() || restored:
		// The roles may have changed while the node was stopped.
		if reportedState.live() && old.Roles != m.Roles {
			changes = append(changes, Change{Left, Roles, old, m.Roles})
		}
		reportedState = Alive
		changes = append(changes, Change{Kind: Alive, Member: m})
	case old.Roles != m.Roles:
		changes = append(changes, Change{Left, Roles, old, m.Roles}, Change{Alive, Roles, m, old.Roles})
		if reportedState == Late && m.State == Late {
			changes = append(changes, Change{Late, Roles, m, old.Roles})
		}
	}

	if !slices.Equal(old.Tags, m.Tags) {
		changes = append(changes, Change{Kind: Tags, Member: m})
	}

	switch {
	case reportedState == m.State:
	case m.State == Late:
		changes = append(changes, Change{Kind: Late, Member: m})
	default:
		changes = append(changes, Change{Kind: Alive, Reason: Recovered, Member: m})
	}
	return changes
}

// absent returns the changes for a reported member that the node does not list. A live member is first reported as
// Left, and as Forgotten only after forgetDelay.
func (t *Tracker) absent(now time.Time, r *record) []Change {
	if r.restored && r.keepUntil.IsZero() {
		r.keepUntil = now.Add(RestartGrace)
	}
	switch {
	case now.Before(r.keepUntil):
		return nil
	case r.State.live():
		r.State, r.keepUntil = Left, now.Add(forgetDelay)
		return []Change{{Kind: Left, Reason: Missing, Member: r.Member}}
	}
	delete(t.reported, r.ID)
	return []Change{{Kind: Forgotten, Reason: Reason(r.State), Member: r.Member}}
}

// protectNamesakes announces a live member again if the changes remove another member with its
// name, because a handler that deletes entries by name deletes both.
func (t *Tracker) protectNamesakes(changes []Change) []Change {
	type event struct {
		id   pki.ID
		kind Kind
	}

	removedByName := map[string][]pki.ID{}
	lateNames := map[string]bool{}
	sent := map[event]Reason{}
	for _, c := range changes {
		if c.Reason != Roles { // only some handlers receive a change of roles
			sent[event{c.Member.ID, c.Kind}] = c.Reason
		}
		switch {
		case c.Kind == Alive || c.Kind == Tags || !t.handled(c.Kind):
		case c.Kind == Late:
			lateNames[c.Member.Name] = true
		default:
			removedByName[c.Member.Name] = append(removedByName[c.Member.Name], c.Member.ID)
		}
	}

	knownLive := func(r *record) bool { return r.State.live() && !r.restored }
	for _, r := range t.reported {
		namesakeRemoved := slices.ContainsFunc(removedByName[r.Name], func(id pki.ID) bool { return id != r.ID })
		reason, ok := sent[event{r.ID, Alive}]
		alreadyAnnounced := ok && reason != Recovered
		if !knownLive(r) || !namesakeRemoved || alreadyAnnounced {
			continue
		}

		changes = append(changes, Change{Kind: Alive, Reason: Namesake, Member: r.Member})
		if _, ok := sent[event{r.ID, Late}]; !ok && r.State == Late {
			changes = append(changes, Change{Kind: Late, Member: r.Member})
			lateNames[r.Name] = true
		}
	}

	// A handler that tracks members by name would also mark the namesakes of a late member as late.
	for _, r := range t.reported {
		if knownLive(r) && r.State == Alive && lateNames[r.Name] && sent[event{r.ID, Alive}] != Recovered {
			changes = append(changes, Change{Kind: Alive, Reason: Recovered, Member: r.Member})
		}
	}
	return changes
}
