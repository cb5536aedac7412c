package replication

import (
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// absenceGrace is how long a member that has stopped keeps its share, so that a restart moves no samples.
	absenceGrace = 10 * time.Minute

	// arrivalDelay is how long a full store ignores a new member. The newcomer fetches its share before the others drop
	// any of it, and the death of a member that it replaces is detected first. A starting node that has no saved members
	// meanwhile learns of all of them.
	arrivalDelay = 30 * time.Second

	// maxArrival limits how long that delay starts over because the newcomer is still fetching. In a network that keeps
	// loading samples, it never stops.
	maxArrival = 10 * time.Minute
)

// A roster derives the members among which a store chooses its share from a changing view. It does not read a clock.
// The zero value is empty.
type roster struct{ members map[pki.ID]*rosterEntry }

type rosterEntry struct {
	seen        time.Time // when the view last listed the member as neither dead nor left
	incarnation uint64    // 0 until the member is seen
	countsFrom  time.Time
	shares      bool
	sharesFrom  time.Time
	sharesBy    time.Time // the latest value of sharesFrom
	dataHash    uint64
}

// restore adds the members that a store has saved, as if they had just been seen.
func (r *roster) restore(now time.Time, saved []pki.ID) {
	r.members = map[pki.ID]*rosterEntry{}
	for _, id := range saved {
		r.members[id] = &rosterEntry{seen: now, shares: true}
	}
}

// update applies the current view, and returns the members for a store that is full or not.
func (r *roster) update(now time.Time, holders []gossip.SampleHolder, full bool) (members store.Members) {
	arrival := now
	if full {
		arrival = now.Add(arrivalDelay)
	}

	for _, h := range holders {
		if h.State == view.Evicted {
			delete(r.members, h.ID)
		}
		if h.State.Fallen() {
			continue
		}

		e := r.members[h.ID]
		if e == nil {
			e = &rosterEntry{countsFrom: arrival}
			r.members[h.ID] = e
		}
		e.updateShare(now, arrival, h)
		e.seen = now

		// A member can restart with other samples before the view notices that it has stopped.
		mayHaveRestarted := e.incarnation != 0 && e.incarnation != h.Incarnation
		e.incarnation = h.Incarnation
		if !h.Reachable || mayHaveRestarted || now.Before(e.countsFrom) {
			continue
		}
		members.Running = append(members.Running, h.ID)
		if !h.Confirms {
			members.Older = append(members.Older, h.ID)
		}
	}

	r.expire(now)
	for id, e := range r.members {
		if e.shares && !now.Before(e.sharesFrom) {
			members.Sharing = append(members.Sharing, id)
		}
	}
	slices.SortFunc(members.Sharing, pki.ID.Compare)
	return members
}

// updateShare decides from when a member's share counts. arrival is that time for a member that appears now.
func (e *rosterEntry) updateShare(now, arrival time.Time, h gossip.SampleHolder) {
	stillFetching := now.Before(e.sharesFrom) && h.DataHash != e.dataHash
	switch {
	case h.Shares && !e.shares:
		e.sharesFrom = arrival
		e.sharesBy = now.Add(maxArrival)
	case stillFetching && arrival.Before(e.sharesBy):
		e.sharesFrom = arrival
	}
	e.shares = h.Shares
	e.dataHash = h.DataHash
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
