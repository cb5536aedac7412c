package gossip

import (
	"iter"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A leave spreads as a notice, which is a twentieth of the size of a member record and needs no signature check. But
// only a node that lists the member can verify one. A node that gets too many notices therefore makes the whole network
// fall back to member records for a while.
//
// The limit on notices is not per sender, because a peer that passes on invented notices looks like their inventor.
//
// A member's return does not reach every node, as its leave does. In a large network, other views can therefore keep
// listing a restarted member as left.

const (
	// The rate at which a node accepts new notices that it cannot verify. It suffices for 100,000 members that live an hour.
	noticeRate  = 32 // per second
	noticeBurst = 1024

	// maxNotices lets a notice stay for two minutes at that rate, which is ample time to repair a missed push.
	maxNotices      = noticeBurst + 120*noticeRate
	maxLeaveRecords = 1024

	// leaveSpacing is the shortest time between two leaves of a member outside the view. The view limits the others.
	leaveSpacing = 2 * time.Second

	// noticeDoubt is the age up to which the notice of a leave may have been dropped when a fallback begins.
	noticeDoubt = 30 * time.Second
)

// leavesHost is what recentLeaves needs from the machine.
type leavesHost interface {
	host
	Whole(now time.Time) bool
	Overloaded() bool
	markLeft(now time.Time, e *view.Entry)
}

// recentLeaves is the part that brings every graceful leave to every node of a network that is larger than the view.
// The few views that list a member are not neighbors, so those that missed its leave would declare it dead.
type recentLeaves struct {
	part[leavesHost]

	// The tables are separate, so that invented notices cannot displace signed records.
	records leaveTable[pki.ID]
	notices leaveTable[view.Link] // by their hash
	budget  *rate.Limiter         // for unverified notices

	fullUntil time.Time // leaves spread as member records until then
	announced time.Time // fullUntil as of the last push that announced it

	lastPush  time.Time
	nextPush  time.Time          // zero for none
	pushToAll bool               // the next push goes to every active peer
	repeats   []view.LeaveNotice // of the last push
}

func newRecentLeaves(p part[leavesHost]) *recentLeaves {
	return &recentLeaves{
		part:    p,
		records: newLeaveTable[pki.ID](maxLeaveRecords),
		notices: newLeaveTable[view.Link](maxNotices),
		budget:  rate.NewLimiter(noticeRate, noticeBurst),
	}
}

// outdates reports whether the owner of a member record is known to have left since.
func (rl *recentLeaves) outdates(c *view.MemberRecord) bool {
	if l := rl.records.byKey[c.ID]; l != nil && l.record.Sequence > c.Sequence {
		return true
	}
	return !c.Left && rl.notices.byKey[c.LeaveProof] != nil
}

// takeRecord remembers the member record of a leave and passes the leave on, if it is new.
func (rl *recentLeaves) takeRecord(now time.Time, from pki.ID, c *view.MemberRecord) {
	if known := rl.records.byKey[c.ID]; known != nil {
		hasty := now.Sub(known.at) < leaveSpacing && rl.view.Get(c.ID) == nil
		if known.record.Sequence >= c.Sequence || hasty {
			rl.noteSender(from, c)
			return
		}
	}

	l := &leave{notice: c.LeaveNotice(), record: c, at: now}
	rl.records.put(c.ID, l)
	if rl.needsRecord(now, l) {
		rl.records.queue(l)
		l.noteSender(from)
		rl.schedulePush(now, pushSpacing)
		return
	}

	rl.storeNotice(now, from, l.notice)
	if from == c.ID {
		// Only the member's active peers get here, so this head start costs the same in a network of any size.
		rl.pushToAll = true
		rl.schedulePush(now, pushSpacing)
	}
}

// needsRecord reports whether a leave must spread as its member record.
func (rl *recentLeaves) needsRecord(now time.Time, l *leave) bool {
	return l.notice.Secret == view.Link{} || now.Before(rl.fullUntil)
}

// noteSender records that a peer has a member record, and needs no push of it.
func (rl *recentLeaves) noteSender(from pki.ID, c *view.MemberRecord) {
	if l := rl.records.byKey[c.ID]; l != nil && l.record.Sequence == c.Sequence {
		l.noteSender(from)
	}
}

// takeNotices applies the notices of listed peers, and passes on those that are new and may be true.
func (rl *recentLeaves) takeNotices(now time.Time, from pki.ID, notices []view.LeaveNotice) {
	for _, n := range notices {
		e, proven := rl.view.Leaver(n)
		known := rl.notices.byKey[n.Hash()] != nil
		switch {
		case proven && e.State != view.Left && e.State != view.Evicted:
			rl.storeNotice(now, from, n)
			rl.host.markLeft(now, e)
		case known:
			rl.storeNotice(now, from, n)
		case e != nil && !proven: // it is invented, or the member has restarted since
		case e == nil && rl.host.Whole(now): // this view would list the member
		case rl.budget.AllowN(now, 1):
			rl.storeNotice(now, from, n)
		default:
			rl.fallBack(now, MaxFullLeaves) // the dropped notice may be true
		}
	}
}

// storeNotice remembers a notice and queues it, if it is new. In any case, it notes that the sender has it.
func (rl *recentLeaves) storeNotice(now time.Time, from pki.ID, n view.LeaveNotice) {
	hash := n.Hash()
	l := rl.notices.byKey[hash]
	if l == nil {
		l = &leave{notice: n, at: now}
		rl.notices.put(hash, l)
		rl.notices.queue(l)
		rl.schedulePush(now, noticeSpacing)
	}
	l.noteSender(from)
}

// maintain forgets the old leaves.
func (rl *recentLeaves) maintain(now time.Time) {
	rl.records.expire(now)
	rl.notices.expire(now)
}

// fallBack has leaves spread as member records for at least the given time.
func (rl *recentLeaves) fallBack(now time.Time, period time.Duration) {
	until := now.Add(period)
	if period <= 0 || !until.After(rl.fullUntil) {
		return
	}

	if !now.Before(rl.fullUntil) {
		// The notices of the latest leaves may not have reached every node.
		for l := range rl.records.newestFirst {
			if now.Sub(l.at) > noticeDoubt {
				break
			}
			rl.records.queue(l)
		}
	}
	rl.fullUntil = until
	if rl.mustAnnounce() || len(rl.records.waiting) > 0 {
		rl.schedulePush(now, pushSpacing)
	}
}

// mustAnnounce reports whether to push the time of the fallback, because it has grown so much that the peers' would
// otherwise run out first.
func (rl *recentLeaves) mustAnnounce() bool { return rl.fullUntil.Sub(rl.announced) >= MaxFullLeaves/2 }

// fullLeaves returns the time of the fallback for a message. It is a duration, so clocks need not agree. The second
// that it deducts covers the message's transit, or nodes would keep extending each other's time.
func (rl *recentLeaves) fullLeaves(now time.Time) time.Duration {
	if !now.Before(rl.fullUntil) {
		return 0
	}
	return max(0, rl.fullUntil.Sub(now).Truncate(time.Second)-time.Second)
}

// addMissed adds to a response the leaves that the caller has missed, according to missed.
func (rl *recentLeaves) addMissed(now time.Time, records *[]*view.MemberRecord, notices *[]view.LeaveNotice, missed func(view.LeaveNotice) bool) {
	for l := range rl.notices.newestFirst {
		if !missed(l.notice) {
			continue
		}
		if len(*notices) == MaxLeaveNotices {
			rl.fallBack(now, MaxFullLeaves) // invented notices may be crowding out true ones
			break
		}
		*notices = append(*notices, l.notice)
	}

	for l := range rl.records.newestFirst {
		if !missed(l.notice) || slices.Contains(*records, l.record) {
			continue
		}
		// The caller also needs the record if the notice is not in the response.
		needed := rl.needsRecord(now, l) || !slices.Contains(*notices, l.notice)
		if needed && l.record.Current(now) && !fillsMessage(*records) {
			*records = append(*records, l.record)
		}
	}
}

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
