package gossip

import (
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Twins are two nodes with one identity, such as two copies of a folder that run at once. Each takes the identity back from the other every
// reclaimSpacing, so their peers see it go to and fro.

// A twins record is what a peer's identity shows of that.
type twins struct {
	former  []string  // the addresses that it had before the present ones
	moved   time.Time // when it left them
	returns int       // in a row, to where it had just been
	told    time.Time // alarm
}

// A reclaim is how this node last took its own identity back.
type reclaim struct {
	next time.Time // no other before
	told time.Time // alarm
}

const (
	twinsReturn = time.Minute // the longest time between two moves of an identity that twins share
	twinsApart  = time.Hour   // between two alarms about the same ones
)

// watchTwins looks at a newer contact of a peer. A node that is started elsewhere says goodbye before, or stays there, and one whose host
// changes between two networks keeps its incarnation.
func (m *Machine) watchTwins(now time.Time, before *view.Entry, c *view.Contact) {
	if before == nil || before.Left || c.Incarnation == before.Incarnation || slices.Equal(c.Addresses, before.Addresses) {
		return
	}
	t := &m.attempt(c.ID).twins
	if now.Sub(t.moved) < twinsReturn && slices.Equal(c.Addresses, t.former) {
		t.returns++
	} else {
		t.returns = 0
	}
	t.former, t.moved = before.Addresses, now
	if t.returns >= 2 {
		m.alarmTwins(now, before.Contact, c)
	}
}

func (m *Machine) alarmTwins(now time.Time, a, b *view.Contact) {
	m.alarm(now, &m.attempt(a.ID).twins.told, twinsApart, KindClone, Error, a.ID,
		"two nodes are using this peer's identity, one at %s and one at %s", places(a), places(b))
}

// places says where a contact's node can be reached.
func places(c *view.Contact) string {
	if len(c.Addresses) == 0 {
		return "an unknown address"
	}
	return strings.Join(c.Addresses, ", ")
}

// learnOwn meets a contact of this very node: of an earlier run, if it is older or the folder was restored from a backup,
// else of a second holder of the identity.
func (m *Machine) learnOwn(now time.Time, from pki.ID, c *view.Contact) {
	switch {
	case slices.Equal(c.Sealed.Payload, m.contact.Sealed.Payload):
		return
	case c.Sequence < m.contact.Sequence && c.Incarnation <= m.contact.Incarnation:
		m.tell(now, from) // it took a newer one for hasty, and where it would ask for that a second holder may answer
		return
	case now.Before(m.reclaim.next):
		return // it will be told again
	case c.Sequence != m.contact.Sequence && m.reclaim.next.IsZero():
		m.notice(KindClone, Warning, m.ID(), "peers have a newer member record for this node (sequence %d); "+
			"either it was restored from a backup or a second node is using its identity", c.Sequence)
	default: // this node went above all others, and another went above it
		m.alarm(now, &m.reclaim.told, twinsApart, KindClone, Error, m.ID(),
			"a second node is using this node's identity at %s", places(c))
	}
	m.reclaim.next = now.Add(reclaimSpacing)
	m.own.Sequence = max(m.own.Sequence, c.Sequence)
	m.own.Incarnation = max(m.own.Incarnation, c.Incarnation)
	m.own.Epoch = max(m.own.Epoch, c.MinEpoch)
	m.own.MinEpoch = max(m.own.MinEpoch, c.MinEpoch)
	if err := m.climb(now); err != nil {
		m.notice(KindClone, Error, m.ID(), "%v", err)
		return
	}
	m.beatAt(now)
}
