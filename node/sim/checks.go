package sim

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
)

const (
	// watchedNodes is how many nodes have their whole view verified at every check.
	watchedNodes = 100
	// maxFailures limits how many failed checks are described. All are counted.
	maxFailures = 10
	// ageTolerance is how far a node may underestimate the age of a heartbeat. Transit time is not
	// counted in the age, and can be up to one call timeout per hop.
	ageTolerance = 20 * time.Second
)

// checks verifies the invariants that must hold under every fault.
type checks struct {
	done     int
	failed   int
	failures []string
	also     func(gossip.Message) // called with every message, for tests
}

// A version holds the counters of a peer that must never decrease.
type version struct{ memberRecord, incarnation, heartbeat uint64 }

// fail counts a failed check of node n, and keeps its description if it is one of the first
// maxFailures.
func (c *checks) fail(n *node, format string, args ...any) {
	c.failed++
	if len(c.failures) < maxFailures {
		c.failures = append(c.failures, fmt.Sprintf("%s: %s %s", time.Duration(n.w.now), n.name, fmt.Sprintf(format, args...)))
	}
}

// ok counts a check and returns its result. There are millions of checks, so the caller formats a
// message only on failure.
func (c *checks) ok(passed bool) bool {
	c.done++
	return passed
}

// own checks that none of the counters that a node is saving is lower than the value on its disk.
func (c *checks) own(n *node, saved, next gossip.Own) {
	if !c.ok(next.Sequence >= saved.Sequence && next.Incarnation >= saved.Incarnation &&
		next.Epoch >= saved.Epoch && next.MinEpoch >= saved.MinEpoch) {
		c.fail(n, "saved counters %+v, a rollback from %+v", next, saved)
	}
}

// message checks that an outgoing message is within the limits that receivers enforce, and that it
// announces no unsaved sequence number.
func (c *checks) message(n *node, m gossip.Message) {
	if c.also != nil {
		c.also(m)
	}
	switch m := m.(type) {
	case gossip.JoinRequest:
		c.memberRecords(n, []*view.MemberRecord{m.MemberRecord}, 1)
	case gossip.JoinResponse:
		c.memberRecords(n, []*view.MemberRecord{m.MemberRecord}, 1)
		c.memberRecords(n, m.MemberRecords, gossip.MaxIntroduced)
	case gossip.ExchangeRequest:
		if !c.ok(len(m.Digest) <= gossip.MaxDigest) {
			c.fail(n, "sent an oversized digest with %d entries", len(m.Digest))
		}
		c.heartbeats(n, m.Heartbeats, len(m.Digest))
	case gossip.ExchangeResponse:
		c.memberRecords(n, m.MemberRecords, gossip.MaxMemberRecords)
		c.heartbeats(n, m.Heartbeats, gossip.MaxDigest+len(m.MemberRecords))
		c.leaveNotices(n, m.LeaveNotices)
	case gossip.PushRequest:
		c.memberRecords(n, m.MemberRecords, gossip.MaxPushed)
		c.heartbeats(n, m.Heartbeats, len(m.MemberRecords))
		c.leaveNotices(n, m.LeaveNotices)
	}
}

// leaveNotices checks the number of leave notices in a message that has some.
func (c *checks) leaveNotices(n *node, notices []view.LeaveNotice) {
	if len(notices) > 0 && !c.ok(len(notices) <= gossip.MaxLeaveNotices) {
		c.fail(n, "sent too many leave notices in one message: %d", len(notices))
	}
}

// memberRecords checks that a node sends at most limit member records, and that it has saved the sequence
// number of its own record before it sends that record.
func (c *checks) memberRecords(n *node, memberRecords []*view.MemberRecord, limit int) {
	if !c.ok(len(memberRecords) <= limit) {
		c.fail(n, "sent %d member records; the limit is %d", len(memberRecords), limit)
	}
	for _, record := range memberRecords {
		if !c.ok(record.ID != n.id || record.Sequence <= n.disk.Own.Sequence) {
			c.fail(n, "announced sequence number %d before saving it; the saved value is %d",
				record.Sequence, n.disk.Own.Sequence)
		}
	}
}

// heartbeats checks the number of heartbeats that a node sends, and the range of their fields. A heartbeat
// identifies its member by an index, which must be less than indexLimit.
func (c *checks) heartbeats(n *node, heartbeats []gossip.IndexedHeartbeat, indexLimit int) {
	if !c.ok(len(heartbeats) <= gossip.MaxHeartbeats) {
		c.fail(n, "sent too many heartbeats in one message: %d", len(heartbeats))
	}
	for _, b := range heartbeats {
		if !c.ok(b.Index >= 0 && b.Index < indexLimit && b.Sequence > 0 && b.Sequence <= view.HashChainLength) {
			c.fail(n, "sent an invalid heartbeat: sequence number %d, index %d of %d", b.Sequence, b.Index, indexLimit)
		}
	}
}

// inspect compares the views of the watched nodes with the actual state of their peers.
func (c *checks) inspect(w *world) {
	members := lists.Filter(w.nodes, (*node).member)
	for _, n := range members[:min(watchedNodes, len(members))] {
		if !n.up() {
			continue
		}
		if !c.ok(len(n.machine.ActivePeers()) <= gossip.MaxActive) {
			c.fail(n, "has too many active peers: %d", len(n.machine.ActivePeers()))
		}
		if !c.ok(len(n.machine.AddressCache()) <= gossip.MaxCachedAddresses) {
			c.fail(n, "has too many entries in its address cache: %d", len(n.machine.AddressCache()))
		}
		if missing := len(w.nodes) - len(n.seen); missing > 0 {
			n.seen = append(n.seen, make([]version, missing)...)
		}
		c.view(n)
	}
}

// A checkedEntry is a view entry as of its last check. An unchanged entry need not be checked
// again, because its reported and actual ages grow at the same rate.
type checkedEntry struct {
	entry        *view.Entry
	memberRecord *view.MemberRecord // immutable
	subject      *node
	heartbeat    uint64
	born         time.Duration // apparent creation time of the heartbeat
	madeOf       uint64        // of the subject
	state        view.State
	drifts       bool // of the world
	checks       int  // number of checks that it passed; 0 if one failed
}

// view checks each entry of a node's view, and keeps the results for the next inspection.
func (c *checks) view(n *node) {
	previous, k := n.checked, 0
	current := n.checkedSpare[:0]
	for _, e := range n.machine.Entries() {
		// The view and the previous results are both sorted by ID, so one pass pairs them up.
		for k < len(previous) && previous[k].entry != e && previous[k].memberRecord.ID.Compare(e.ID) < 0 {
			k++
		}
		result := checkedEntry{entry: e}
		if k < len(previous) && previous[k].entry == e {
			result = previous[k]
			k++
		}
		c.entry(n, &result)
		current = append(current, result)
	}
	n.checked, n.checkedSpare = current, previous
}

// entry checks one entry of n's view, unless the entry is unchanged since it last passed. It updates
// previous, which holds the result of the entry's last check.
func (c *checks) entry(n *node, previous *checkedEntry) {
	e := previous.entry
	current := checkedEntry{
		entry: e, memberRecord: e.MemberRecord, subject: previous.subject, heartbeat: e.HeartbeatSequence,
		born: e.Born().Sub(epoch), state: e.State, drifts: n.w.drifts, checks: previous.checks,
	}
	if current.memberRecord != previous.memberRecord {
		current.subject = n.w.byID[e.ID]
	}
	current.madeOf = current.subject.madeOf
	if current == *previous && current.checks > 0 {
		c.done += current.checks // the report counts the skipped checks as passed
		return
	}
	doneBefore, failedBefore := c.done, c.failed
	c.version(n, current.subject, e)
	c.age(n, current.subject, e)
	current.checks = c.done - doneBefore
	if c.failed > failedBefore {
		current.checks = 0 // a failed entry is checked again even if it does not change
	}
	*previous = current
}

// version checks that n's entry for subject is no older than the one seen at n's previous check.
func (c *checks) version(n, subject *node, e *view.Entry) {
	previous := n.seen[subject.index]
	current := version{e.Sequence, e.Incarnation, e.HeartbeatSequence}
	olderHeartbeat := current.incarnation == previous.incarnation && current.heartbeat < previous.heartbeat
	rolledBack := current.memberRecord < previous.memberRecord || current.incarnation < previous.incarnation || olderHeartbeat
	if !c.ok(!rolledBack) {
		c.fail(n, "rolled back its record of %s from %+v to %+v", subject.name, previous, current)
	}
	n.seen[subject.index] = current
}

// age checks that a heartbeat's reported age is at most its actual age, and no more than
// ageTolerance below it. It checks nothing if any clock drifts.
func (c *checks) age(n, subject *node, e *view.Entry) {
	w := n.w
	// The actual age is known only for a heartbeat of the subject's latest incarnation.
	ageOfRecord := e.State == view.Unheard || e.Left // its heartbeat may come from a tombstone
	if e.HeartbeatSequence == 0 || ageOfRecord || e.Incarnation != subject.madeOf || w.drifts {
		return
	}
	if e.HeartbeatSequence > uint64(len(subject.made)) {
		if !c.ok(false) {
			c.fail(n, "recorded heartbeat %d from %s, which has produced only %d",
				e.HeartbeatSequence, subject.name, len(subject.made))
		}
		return
	}
	reported, actual := e.Age(n.clock()), time.Duration(w.now-subject.made[e.HeartbeatSequence-1])
	if !c.ok(reported <= actual && reported >= actual-ageTolerance) {
		c.fail(n, "reports the heartbeat age of %s as %s, but the actual age is %s", subject.name, reported, actual)
	}
}
