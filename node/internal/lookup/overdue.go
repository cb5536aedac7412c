package lookup

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	// excusePoll is the interval at which a query checks what has become of the members that it could not call.
	excusePoll = 20 * time.Millisecond

	// heartbeatTransit allows for a heartbeat's time on the network, which also makes it look newer than it is.
	heartbeatTransit = 500 * time.Millisecond
)

// overdue returns the members that owe r a successful answer, sorted by name. It marks the excused ones in r.Missed, and
// corrects r.Coverage. It uses only the result and this node's records, of which s is a snapshot from before the query.
// It can block until the deadline; see excuse.
func (f *Finder) overdue(ctx context.Context, deadline time.Time, s *ViewSnapshot, l wire.Lookup, r *fanout.Result) []fanout.Member {
	f.excuse(ctx, deadline, s, l, r.Missed)

	due := deadServers(s, l)
	for _, m := range slices.Concat(r.Reached, r.Missed) {
		if m.Reason == 0 {
			delete(due, m.ID)
		} else if !m.Excused {
			due[m.ID] = m
		}
	}
	for _, a := range r.Answers {
		if a.Error != "" {
			due[a.ID] = failureOf(a)
		}
	}

	// A client that has reached no server cannot tell whether they are gone, or whether it is cut off.
	reachedPeer := slices.ContainsFunc(r.Reached, func(m fanout.Member) bool { return m.ID != s.Self.ID })
	if s.Self.Mode == pki.Client && !reachedPeer && len(due) == 0 {
		r.Coverage = fanout.Unknown
	}
	return sortedByName(due)
}

// deadServers returns the permanent servers that match l, and that are neither running nor known to have left.
func deadServers(s *ViewSnapshot, l wire.Lookup) map[pki.ID]fanout.Member {
	dead := map[pki.ID]fanout.Member{}
	for _, r := range absentRecords(l, s) {
		if r.Died {
			dead[r.ID] = fanout.Member{ID: r.ID, Name: r.Name, Reason: fanout.Dead}
		}
	}
	return dead
}

// excuse marks the missed members from which no answer is due.
//
// A call can fail just before the news arrives that its peer has left or died. While that may be the case, excuse waits
// for the failure detector, at most until the deadline. A member that is still in doubt then is not excused.
func (f *Finder) excuse(ctx context.Context, deadline time.Time, s *ViewSnapshot, l wire.Lookup, missed []fanout.Member) {
	ended := time.Now()
	entries := map[pki.ID]Entry{} // of the missed members, as last known
	for _, m := range missed {
		if e, known := s.Get(m.ID); known && !m.Excused {
			entries[m.ID] = e
		}
	}
	inDoubt := applyExcuses(entries, l, missed, ended)
	if len(entries) == 0 {
		return
	}

	// A query that has used up its budget still gets one look at the latest states.
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(deadline), excusePoll))
	defer cancel()

	err := f.loop(ctx, func(now time.Time, m *gossip.Machine) {
		for _, id := range inDoubt {
			m.Doubt(now, id)
		}
	})
	for err == nil && f.refresh(ctx, entries) == nil {
		inDoubt = applyExcuses(entries, l, missed, ended)
		if len(inDoubt) == 0 || !base.Sleep(ctx, excusePoll) {
			return
		}
	}
}

// refresh updates the entries. A full view drops a member as soon as it has left or died, but the record of admissions
// still shows a leave.
func (f *Finder) refresh(ctx context.Context, entries map[pki.ID]Entry) error {
	return f.loop(ctx, func(now time.Time, m *gossip.Machine) {
		for id, e := range entries {
			switch held := m.Held(id); {
			case held != nil:
				e = EntryOf(now, held)
			case m.Absence(id).Left():
				e.State = view.Left
			case !e.Unreachable: // no more heartbeats will arrive, so it turns silent unless it has left
				e.Unreachable = true
				e.UnreachedAt = now
			}
			entries[id] = e
		}
	})
}

// applyExcuses marks the members that their entries excuse from a query that has ended at the given time, and deletes those
// entries. It returns the members that may still be excused later.
func applyExcuses(entries map[pki.ID]Entry, l wire.Lookup, missed []fanout.Member, ended time.Time) (inDoubt []pki.ID) {
	for i, m := range missed {
		e, known := entries[m.ID]
		switch {
		case !known:
		case excused(e, l, m.Reason):
			missed[i].Excused = true
			delete(entries, m.ID)
		case mayBeGone(e, m.Reason, ended):
			inDoubt = append(inDoubt, m.ID)
		}
	}
	return inDoubt
}

// excused reports whether no answer is due from a member that a query has missed.
func excused(e Entry, l wire.Lookup, why fanout.Reason) bool {
	// With any later reason, the member may have run its handler, because it has newer tags than the view.
	lacksTags := why <= fanout.Unreachable && !matches(l, e.MemberRecord)
	departed := e.State == view.Left || e.State == view.Evicted
	vanishedPod := e.Standing() && silent(e)
	return lacksTags || departed || vanishedPod
}

// silent reports whether a member's heartbeats have stopped. For one that cannot be called either, a single missing
// heartbeat shows that, because the failure detector can take longer than a query.
func silent(e Entry) bool {
	if e.State == view.Alive {
		heartbeatDue := e.UnreachedAt.Add(e.Period + heartbeatTransit)
		return e.Unreachable && e.Born.Before(e.UnreachedAt) && time.Now().After(heartbeatDue)
	}
	stillDead := e.State == view.Dead && !e.Recovered
	return e.State == view.Late || stillDead
}

// mayBeGone reports whether a member that looks alive could not be called, and has produced no heartbeat since.
func mayBeGone(e Entry, why fanout.Reason, ended time.Time) bool {
	notCalled := why == fanout.Unreachable || why == fanout.NotRelayed
	return notCalled && e.State == view.Alive && e.Born.Before(ended.Add(heartbeatTransit))
}
