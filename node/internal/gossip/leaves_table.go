package gossip

import (
	"iter"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A leave is a graceful leave that this node has heard of, whether or not it lists the member.
type leave struct {
	notice  view.LeaveNotice
	record  *view.MemberRecord // nil in the table of notices
	at      time.Time          // when it arrived
	waiting bool               // it is queued for a push
	senders []pki.ID           // the peers that have sent it while it was waiting, and need no push
}

// noteSender records that a peer has the leave.
func (l *leave) noteSender(id pki.ID) {
	if l.waiting && len(l.senders) < MaxActive && !slices.Contains(l.senders, id) {
		l.senders = append(l.senders, id)
	}
}

// A leaveTable holds the latest leaves, for at most view.Forget, and queues those that are to be pushed.
type leaveTable[K comparable] struct {
	limit   int
	byKey   map[K]*leave
	order   []keyedLeave[K] // oldest first
	waiting []*leave        // oldest first
}

type keyedLeave[K comparable] struct {
	key K
	*leave
}

func newLeaveTable[K comparable](limit int) leaveTable[K] {
	return leaveTable[K]{limit: limit, byKey: map[K]*leave{}}
}

// put stores a leave. It replaces one with the same key, or else the oldest if the table is full.
func (t *leaveTable[K]) put(key K, l *leave) {
	switch {
	case t.byKey[key] != nil:
		t.order = slices.DeleteFunc(t.order, func(other keyedLeave[K]) bool { return other.key == key })
	case len(t.order) == t.limit:
		t.dropOldest()
	}
	t.byKey[key] = l
	t.order = append(t.order, keyedLeave[K]{key, l})
}

func (t *leaveTable[K]) dropOldest() {
	delete(t.byKey, t.order[0].key)
	t.order = t.order[1:]
}

// expire drops the leaves that are older than view.Forget.
func (t *leaveTable[K]) expire(now time.Time) {
	for len(t.order) > 0 && now.Sub(t.order[0].at) > view.Forget {
		t.dropOldest()
	}
}

// newestFirst iterates over the leaves.
func (t *leaveTable[K]) newestFirst(yield func(*leave) bool) {
	for _, l := range slices.Backward(t.order) {
		if !yield(l.leave) {
			return
		}
	}
}

// queue adds a leave to those that wait for a push, unless there are too many.
func (t *leaveTable[K]) queue(l *leave) {
	if !l.waiting && len(t.waiting) < t.limit {
		l.waiting = true
		t.waiting = append(t.waiting, l)
	}
}

// lackedBy iterates over those of the first count waiting leaves that a peer has not sent.
func (t *leaveTable[K]) lackedBy(id pki.ID, count int) iter.Seq[*leave] {
	return func(yield func(*leave) bool) {
		for _, l := range t.waiting[:count] {
			if !slices.Contains(l.senders, id) && !yield(l) {
				return
			}
		}
	}
}

// dequeue removes the first count waiting leaves, which have been pushed.
func (t *leaveTable[K]) dequeue(count int) {
	for _, l := range t.waiting[:count] {
		l.waiting = false
		l.senders = nil
	}
	t.waiting = slices.Delete(t.waiting, 0, count)
}
