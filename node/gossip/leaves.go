package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxLeaveRecords = 1024 // remembered member records of leaves

	// leaveSpacing is the shortest time between two leaves of a member outside the view. The view limits the others.
	leaveSpacing = 2 * time.Second
)

// leavesHost is what recentLeaves needs from the machine.
type leavesHost interface {
	host
	Overloaded() bool
}

// recentLeaves is the part that brings every graceful leave to every node of a network that is larger than the view.
// The few views that list a member are not neighbors, so those that missed its leave would declare it dead.
type recentLeaves struct {
	part[leavesHost]
	records leaveTable[pki.ID]

	lastPush time.Time
	nextPush time.Time // zero for none
}

func newRecentLeaves(p part[leavesHost]) *recentLeaves {
	return &recentLeaves{part: p, records: newLeaveTable[pki.ID](maxLeaveRecords)}
}

// outdates reports whether the owner of a member record is known to have left since.
func (rl *recentLeaves) outdates(c *view.Contact) bool {
	l := rl.records.byKey[c.ID]
	return l != nil && l.record.Sequence > c.Sequence
}

// takeRecord remembers the member record of a leave and passes it on, if it is new.
func (rl *recentLeaves) takeRecord(now time.Time, from pki.ID, c *view.Contact) {
	if known := rl.records.byKey[c.ID]; known != nil {
		hasty := now.Sub(known.at) < leaveSpacing && rl.view.Get(c.ID) == nil
		if known.record.Sequence >= c.Sequence || hasty {
			rl.noteSender(from, c)
			return
		}
	}

	l := &leave{record: c, at: now}
	rl.records.put(c.ID, l)
	rl.records.queue(l)
	l.noteSender(from)
	rl.schedulePush(now, pushSpacing)
}

// noteSender records that a peer has a member record, and needs no push of it.
func (rl *recentLeaves) noteSender(from pki.ID, c *view.Contact) {
	if l := rl.records.byKey[c.ID]; l != nil && l.record.Sequence == c.Sequence {
		l.noteSender(from)
	}
}

// maintain forgets the old leaves.
func (rl *recentLeaves) maintain(now time.Time) { rl.records.expire(now) }

// schedulePush makes a push due once spacing has passed since the last one.
func (rl *recentLeaves) schedulePush(now time.Time, spacing time.Duration) {
	if rl.host.Overloaded() {
		spacing = overloadPushSpacing
	}
	due := latest(now.Add(pushDelay), rl.lastPush.Add(spacing))
	if rl.nextPush.IsZero() || due.Before(rl.nextPush) {
		rl.nextPush = due
	}
}

// push sends a batch of the waiting leaves to fanOut active peers that lack some of them.
func (rl *recentLeaves) push(now time.Time) {
	rl.lastPush = now
	rl.nextPush = time.Time{}

	var batch []*view.Contact
	for _, l := range rl.records.waiting {
		if fillsMessage(batch) {
			break
		}
		batch = append(batch, l.record)
	}

	pushFor := func(e *view.Entry) (req PushRequest) {
		for _, l := range rl.records.waiting[:len(batch)] {
			if !slices.Contains(l.senders, e.ID) {
				req.Contacts = append(req.Contacts, l.record)
			}
		}
		return req
	}
	lacksSome := func(e *view.Entry) bool { return rl.mode() == pki.Server && len(pushFor(e).Contacts) > 0 }
	for _, id := range rl.pushTargets(fanOut, lacksSome) {
		rl.host.send(now, id, pushFor(rl.view.Get(id)))
	}

	rl.records.dequeue(len(batch))
	if len(rl.records.waiting) > 0 {
		rl.schedulePush(now, 0)
	}
}

// addMissed appends to a response's member records the leaves that the caller has missed, according to missed.
func (rl *recentLeaves) addMissed(now time.Time, records []*view.Contact, missed func(*view.Contact) bool) []*view.Contact {
	for l := range rl.records.newestFirst {
		if missed(l.record) && l.record.Current(now) && !fillsMessage(records) && !slices.Contains(records, l.record) {
			records = append(records, l.record)
		}
	}
	return records
}
