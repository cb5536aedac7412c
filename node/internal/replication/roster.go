package replication

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// absenceGrace is how long a member that has stopped keeps its share, so that a restart moves no samples.
const absenceGrace = 10 * time.Minute

// A roster derives the members among which a store chooses its share from a changing view. It does not read a clock.
// The zero value is empty.
type roster struct{ members map[pki.ID]*rosterEntry }

type rosterEntry struct {
	seen        time.Time // when the view last listed the member as neither dead nor left
	incarnation uint64    // 0 until the member is seen
	shares      bool
}

// restore adds the members that a store has saved, as if they had just been seen.
func (r *roster) restore(now time.Time, saved []pki.ID) {
	r.members = map[pki.ID]*rosterEntry{}
	for _, id := range saved {
		r.members[id] = &rosterEntry{seen: now, shares: true}
	}
}

// update applies the current view, and returns the members for the store.
func (r *roster) update(now time.Time, holders []gossip.SampleHolder) (members store.Members) {
	for _, h := range holders {
		if h.State == view.Evicted {
			delete(r.members, h.ID)
		}
		if h.State.Fallen() {
			continue
		}

		e := r.members[h.ID]
		if e == nil {
			e = &rosterEntry{}
			r.members[h.ID] = e
		}
		e.shares = h.Shares
		e.seen = now

		// A member can restart with other samples before the view notices that it has stopped.
		mayHaveRestarted := e.incarnation != 0 && e.incarnation != h.Incarnation
		e.incarnation = h.Incarnation
		if h.Reachable && !mayHaveRestarted {
			capacity := int(min(cmp.Or(h.Capacity, store.MaxSamples), store.MaxCapacity))
			members.Running = append(members.Running, store.Member{ID: h.ID, Capacity: capacity, Confirms: h.Confirms, Offers: h.Offers})
		}
	}

	r.expire(now)
	for id, e := range r.members {
		if e.shares {
			members.Sharing = append(members.Sharing, id)
		}
	}
	slices.SortFunc(members.Sharing, pki.ID.Compare)
	return members
}

// expire forgets the members whose grace has ended, and the longest absent ones beyond view.MaxFallen.
func (r *roster) expire(now time.Time) {
	var absent []pki.ID
	maps.DeleteFunc(r.members, func(_ pki.ID, e *rosterEntry) bool { return now.Sub(e.seen) > absenceGrace })
	for id, e := range r.members {
		if e.seen.Before(now) {
			absent = append(absent, id)
		}
	}

	slices.SortFunc(absent, func(a, b pki.ID) int { return r.members[b].seen.Compare(r.members[a].seen) })
	for _, id := range absent[min(len(absent), view.MaxFallen):] {
		delete(r.members, id)
	}
}
