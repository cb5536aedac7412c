package sim

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/view"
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
type version struct{ contact, incarnation, beat uint64 }

func (c *checks) fail(n *node, format string, args ...any) {
	c.failed++
	if len(c.failures) < maxFailures {
		c.failures = append(c.failures, fmt.Sprintf("%s: %s %s", time.Duration(n.w.now), n.name, fmt.Sprintf(format, args...)))
	}
}

// ok counts a check and returns its result. There are millions of checks, so the caller formats a
// message only on failure.
func (c *checks) ok(is bool) bool {
	c.done++
	return is
}

// own checks that saved counters never decrease.
func (c *checks) own(n *node, was, is gossip.Own) {
	if !c.ok(is.Sequence >= was.Sequence && is.Incarnation >= was.Incarnation && is.Epoch >= was.Epoch && is.MinEpoch >= was.MinEpoch) {
		c.fail(n, "saved counters %+v, a rollback from %+v", is, was)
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
		c.contacts(n, []*view.Contact{m.Contact}, 1)
	case gossip.JoinResponse:
		c.contacts(n, []*view.Contact{m.Contact}, 1)
		c.contacts(n, m.Contacts, gossip.MaxIntroduced)
	case gossip.ExchangeRequest:
		if !c.ok(len(m.Digest) <= gossip.MaxDigest) {
			c.fail(n, "sent an oversized digest with %d entries", len(m.Digest))
		}
		c.beats(n, m.Beats, len(m.Digest))
	case gossip.ExchangeResponse:
		c.contacts(n, m.Contacts, gossip.MaxContacts)
		c.beats(n, m.Beats, gossip.MaxDigest+len(m.Contacts))
	case gossip.PushRequest:
		c.contacts(n, m.Contacts, gossip.MaxPushed)
		c.beats(n, m.Beats, len(m.Contacts))
	}
}

func (c *checks) contacts(n *node, contacts []*view.Contact, bound int) {
	if !c.ok(len(contacts) <= bound) {
		c.fail(n, "sent %d member records; the limit is %d", len(contacts), bound)
	}
	for _, record := range contacts {
		if !c.ok(record.ID != n.id || record.Sequence <= n.disk.Own.Sequence) {
			c.fail(n, "announced sequence number %d before saving it; the saved value is %d",
				record.Sequence, n.disk.Own.Sequence)
		}
	}
}

func (c *checks) beats(n *node, beats []gossip.IndexedBeat, places int) {
	if !c.ok(len(beats) <= gossip.MaxBeats) {
		c.fail(n, "sent too many heartbeats in one message: %d", len(beats))
	}
	for _, b := range beats {
		if !c.ok(b.Index >= 0 && b.Index < places && b.Sequence > 0 && b.Sequence <= view.LadderLength) {
			c.fail(n, "sent an invalid heartbeat: sequence number %d, index %d of %d", b.Sequence, b.Index, places)
		}
	}
}

// inspect compares the views of the watched nodes with the actual state of their peers.
func (c *checks) inspect(w *world) {
	for _, n := range w.nodes[:min(watchedNodes, len(w.nodes))] {
		if !n.up() {
			continue
		}
		if !c.ok(len(n.machine.ActivePeers()) <= gossip.MaxActive) {
			c.fail(n, "has too many active peers: %d", len(n.machine.ActivePeers()))
		}
		if !c.ok(len(n.machine.Reserve()) <= gossip.MaxReserve) {
			c.fail(n, "has too many entries in its address cache: %d", len(n.machine.Reserve()))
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
	entry   *view.Entry
	contact *view.Contact // immutable
	subject *node
	beat    uint64
	born    time.Duration // apparent creation time of the heartbeat
	madeOf  uint64        // of the subject
	state   view.State
	drifts  bool // of the world
	checks  int  // number of checks that it passed; 0 if one failed
}

// view checks each entry of a node's view. The view and the previous results are both sorted by ID.
func (c *checks) view(n *node) {
	before, k := n.checked, 0
	now := n.checkedSpare[:0]
	for _, e := range n.machine.Entries() {
		for k < len(before) && before[k].entry != e && before[k].contact.ID.Compare(e.ID) < 0 {
			k++
		}
		s := checkedEntry{entry: e}
		if k < len(before) && before[k].entry == e {
			s = before[k]
			k++
		}
		c.entry(n, &s)
		now = append(now, s)
	}
	n.checked, n.checkedSpare = now, before
}

// entry checks one entry, unless it is unchanged since it last passed.
func (c *checks) entry(n *node, was *checkedEntry) {
	e := was.entry
	is := checkedEntry{e, e.Contact, was.subject, e.BeatSequence, e.Born().Sub(epoch), 0, e.State, n.w.drifts, was.checks}
	if is.contact != was.contact {
		is.subject = n.w.byID[e.ID]
	}
	is.madeOf = is.subject.madeOf
	if is == *was && is.checks > 0 {
		c.done += is.checks
		return
	}
	done, failed := c.done, c.failed
	c.version(n, is.subject, e)
	c.age(n, is.subject, e)
	is.checks = c.done - done
	if c.failed > failed {
		is.checks = 0 // a failed entry is checked again even if it does not change
	}
	*was = is
}

func (c *checks) version(n, subject *node, e *view.Entry) {
	was := n.seen[subject.index]
	is := version{e.Sequence, e.Incarnation, e.BeatSequence}
	olderHeartbeat := is.incarnation == was.incarnation && is.beat < was.beat
	rolledBack := is.contact < was.contact || is.incarnation < was.incarnation || olderHeartbeat
	if !c.ok(!rolledBack) {
		c.fail(n, "rolled back its record of %s from %+v to %+v", subject.name, was, is)
	}
	n.seen[subject.index] = is
}

// age checks that a heartbeat's reported age is at most its actual age, and no more than
// ageTolerance below it. It checks nothing if any clock drifts.
func (c *checks) age(n, subject *node, e *view.Entry) {
	w := n.w
	if e.BeatSequence == 0 || e.State == view.Unheard || e.Incarnation != subject.madeOf || w.drifts {
		return
	}
	if e.BeatSequence > uint64(len(subject.made)) {
		if !c.ok(false) {
			c.fail(n, "recorded heartbeat %d from %s, which has produced only %d",
				e.BeatSequence, subject.name, len(subject.made))
		}
		return
	}
	age, truth := e.Age(n.clock()), time.Duration(w.now-subject.made[e.BeatSequence-1])
	if !c.ok(age <= truth && age >= truth-ageTolerance) {
		c.fail(n, "reports the heartbeat age of %s as %s, but the actual age is %s", subject.name, age, truth)
	}
}
