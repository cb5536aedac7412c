package gossip

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Two nodes have a duplicate identity if, for example, two copies of a data directory run at once.
// Each reclaims the identity every reclaimSpacing, so peers see it alternate between addresses.

// A duplicateWatch tracks the address changes of one peer.
type duplicateWatch struct {
	former  []string  // its previous addresses
	moved   time.Time // when it left them
	returns int       // consecutive returns to the previous addresses
	alarmed time.Time
}

// A reclaim limits how often this node takes its identity back.
type reclaim struct {
	next    time.Time // earliest time of the next one
	alarmed time.Time
}

const (
	duplicateWindow       = time.Minute // longest time between moves that suggest a duplicate
	duplicateAlarmSpacing = time.Hour   // between alarms about one identity
)

// watchDuplicate checks a peer's newer member record for signs of a duplicate. A node that is
// merely moved either leaves first or stays at its new address, and one whose host alternates
// between networks keeps its incarnation.
func (m *Machine) watchDuplicate(now time.Time, before *view.Entry, c *view.MemberRecord) {
	if before == nil || before.State == view.Left || c.Incarnation == before.Incarnation || slices.Equal(c.Addresses, before.Addresses) {
		return
	}
	watch := &m.peerState(c.ID).duplicate
	if now.Sub(watch.moved) < duplicateWindow && slices.Equal(c.Addresses, watch.former) {
		watch.returns++
	} else {
		watch.returns = 0
	}
	watch.former, watch.moved = before.Addresses, now
	// One return can be a real move back, but a second in a row means that two nodes take turns.
	if watch.returns >= 2 {
		m.alarmDuplicate(now, before.MemberRecord, c)
	}
}

// alarmDuplicate reports that the member records a and b come from two nodes with one identity.
func (m *Machine) alarmDuplicate(now time.Time, a, b *view.MemberRecord) {
	m.alarm(now, &m.peerState(a.ID).duplicate.alarmed, duplicateAlarmSpacing, KindClone, Error, a.ID,
		"two nodes are using this peer's identity, one at %s and one at %s", addressList(a), addressList(b))
}

// addressList formats a member record's addresses for a message.
func addressList(c *view.MemberRecord) string {
	return cmp.Or(strings.Join(c.Addresses, ", "), "an unknown address")
}

// learnOwn handles a member record with this node's own ID. The record is from an earlier run if it is older than the
// current one or the node was restored from a backup, and otherwise from a second holder of the identity. Unless the
// record is older, the node reclaims the identity by publishing higher counters.
func (m *Machine) learnOwn(now time.Time, from pki.ID, c *view.MemberRecord) {
	switch {
	case slices.Equal(c.Envelope.Payload, m.ownRecord.Envelope.Payload):
		return
	case c.Sequence < m.ownRecord.Sequence && c.Incarnation <= m.ownRecord.Incarnation:
		m.announceTo(now, from) // the peer rate-limited the newer record, and a second holder may answer if it asks
		return
	case now.Before(m.reclaim.next):
		return // peers will send it again
	case c.Sequence != m.ownRecord.Sequence && m.reclaim.next.IsZero():
		m.emit(KindClone, Warning, m.ID(), "peers have a newer member record for this node (sequence %d); "+
			"either it was restored from a backup or a second node is using its identity", c.Sequence)
	default: // this node reclaimed the identity, and another took it again
		m.alarm(now, &m.reclaim.alarmed, duplicateAlarmSpacing, KindClone, Error, m.ID(),
			"a second node is using this node's identity at %s", addressList(c))
	}
	m.reclaim.next = now.Add(reclaimSpacing)
	m.own.Sequence = max(m.own.Sequence, c.Sequence)
	m.own.Incarnation = max(m.own.Incarnation, c.Incarnation)
	m.own.Epoch = max(m.own.Epoch, c.MinEpoch)
	m.own.MinEpoch = max(m.own.MinEpoch, c.MinEpoch)
	if err := m.newIncarnation(now); err != nil {
		m.emit(KindClone, Error, m.ID(), "%v", err)
	}
}
