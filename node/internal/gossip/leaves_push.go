package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// noticeSpacing is the time between pushes of notices. A call costs more in framing than ten notices do.
	noticeSpacing = time.Second

	// maxRepeated is how many notices of one batch the next repeats. Pushes to fanOut peers miss one node in twenty,
	// and the exchanges of a calm view are slow to repair that. A repeat is much cheaper than a call to another peer.
	maxRepeated = 8
)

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

// A leaveBatch is the content of one round of pushes.
type leaveBatch struct {
	records, notices int // how many of those that wait
	fullLeaves       time.Duration
	announces        bool // fullLeaves alone is worth a push
}

// push sends a batch of the waiting leaves to some active peers that lack a part of it. A client only discards it.
func (rl *recentLeaves) push(now time.Time) {
	batch := rl.nextBatch(now)
	targets := fanOut
	if rl.pushToAll {
		targets = MaxActive
	}

	hasNews := func(e *view.Entry) bool {
		req := rl.pushFor(e, batch)
		announces := batch.announces && req.FullLeaves > 0
		return announces || len(req.MemberRecords) > 0 || len(req.LeaveNotices) > 0
	}
	if rl.mode() == pki.Server {
		for _, id := range rl.pushTargets(targets, hasNews) {
			req := rl.pushFor(rl.view.Get(id), batch)
			if len(req.LeaveNotices) > 0 {
				req.LeaveNotices = append(req.LeaveNotices, rl.repeats...)
			}
			rl.host.send(now, id, req)
		}
	}

	rl.repeats = lists.Map(rl.notices.waiting[:min(batch.notices, maxRepeated)], func(l *leave) view.LeaveNotice { return l.notice })
	rl.records.dequeue(batch.records)
	rl.notices.dequeue(batch.notices)
	if batch.announces {
		rl.announced = rl.fullUntil
	}
	rl.lastPush = now
	rl.nextPush = time.Time{}
	rl.pushToAll = false
	if len(rl.records.waiting) > 0 || len(rl.notices.waiting) > 0 {
		rl.schedulePush(now, 0)
	}
}

// nextBatch returns as many of the waiting leaves as fit into a push.
func (rl *recentLeaves) nextBatch(now time.Time) leaveBatch {
	var records []*view.MemberRecord
	for _, l := range rl.records.waiting {
		if fillsMessage(records) {
			break
		}
		records = append(records, l.record)
	}
	return leaveBatch{
		records:    len(records),
		notices:    min(len(rl.notices.waiting), MaxLeaveNotices-maxRepeated),
		fullLeaves: rl.fullLeaves(now),
		announces:  rl.mustAnnounce(),
	}
}

// pushFor returns the part of a batch that a peer lacks and understands.
func (rl *recentLeaves) pushFor(to *view.Entry, batch leaveBatch) (req PushRequest) {
	for l := range rl.records.lackedBy(to.ID, batch.records) {
		req.MemberRecords = append(req.MemberRecords, l.record)
	}
	for l := range rl.notices.lackedBy(to.ID, batch.notices) {
		req.LeaveNotices = append(req.LeaveNotices, l.notice)
	}
	req.FullLeaves = batch.fullLeaves
	return req
}
