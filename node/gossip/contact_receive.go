package gossip

import (
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// learnAll takes contacts that a member told, and counts those that were newer.
func (m *Machine) learnAll(now time.Time, from pki.ID, contacts []*view.Contact) (newer int) {
	for _, c := range contacts {
		if m.learn(now, from, c) == view.Newer {
			newer++
		}
	}
	return newer
}

// learn judges one contact and takes it if it is newer. Contacts of client-mode members count only from and for themselves.
func (m *Machine) learn(now time.Time, from pki.ID, c *view.Contact) view.Verdict {
	if c.Mode == pki.Client && c.ID != from && c.ID != m.ID() {
		return view.Old
	}
	if c.ID != m.ID() && m.cut(now, c.Chain) != nil {
		return view.Old // of a version that does not know the ruling, or has not heard of it
	}
	m.takeRevocations(now, from, c) // also if the view has no room for it
	verdict := m.view.Judge(now, c)
	switch verdict {
	case view.Newer:
		if e := m.take(now, c); e.Server() && (from == c.ID || !e.Instead) {
			m.queue(now, c.ID)
		}
	case view.Conflict:
		m.alarmTwins(now, m.view.Get(c.ID).Contact, c)
		m.settle(now, c)
	case view.Own:
		m.learnOwn(now, from, c)
	case view.Full:
		return m.welcome(now, c)
	case view.Same, view.Old, view.Hasty: // counted by nobody: each is an everyday matter
	}
	if verdict == view.Newer || verdict == view.Same {
		m.toldBy(from, c.ID)
	}
	return verdict
}

// settle keeps one of two contacts with one sequence, and tells its owner the other: by their digests neither would hear of it. What follows from
// the one that is kept does so as if it were newer.
func (m *Machine) settle(now time.Time, c *view.Contact) {
	before := m.view.Get(c.ID).Contact
	m.view.Settle(now, c)
	kept := m.view.Get(c.ID).Contact == before
	if kept {
		m.send(now, c.ID, PushRequest{Contacts: []*view.Contact{c}})
		return
	}
	m.send(now, c.ID, PushRequest{Contacts: []*view.Contact{before}})
	m.distances.ContactsChanged()
	if c.Left || c.Mode != before.Mode {
		m.deactivate(c.ID)
	}
	m.aliveChanged(now)
	if c.MinEpoch > m.trust.MinEpoch[c.ID] {
		m.effects.Trust = true
		m.saveReserve(now)
		m.stir(now)
	}
}

// take has the view hold a contact that is newer.
func (m *Machine) take(now time.Time, c *view.Contact) *view.Entry {
	before := m.view.Get(c.ID)
	m.watchTwins(now, before, c)
	left := before != nil && before.State == view.Left
	moved := before != nil && !slices.Equal(before.Addresses, c.Addresses)
	if before == nil || moved || !slices.Equal(before.Serves, c.Serves) || !slices.Equal(before.Offers, c.Offers) {
		m.distances.ContactsChanged() // the same peers, but whoever looks at the order sees something else of them
	}
	changed := before != nil && before.Mode != c.Mode
	if before != nil && !slices.Equal(before.Tags, c.Tags) {
		m.distances.ContactsChanged()
		defer m.notice(KindTags, Info, c.ID, "%s", strings.Join(c.Tags, " "))
	}
	var relays []view.Relay
	if before != nil {
		relays = before.Relays
	}
	m.recordContact(now, c, c.Mode == pki.Client)
	e, dropped := m.view.Put(now, c)
	if !dropped.IsZero() {
		m.forget(now, dropped)
	}
	if c.Left && !left {
		m.stir(now)
		m.deactivate(c.ID)
		m.notice(KindLeft, Info, c.ID, "shut down gracefully")
		m.aliveChanged(now)
	}
	if changed {
		m.deactivate(c.ID) // it is asked anew if it is a server
		m.aliveChanged(now)
	}
	if moved {
		m.attempt(c.ID).next = time.Time{}
	}
	if e.Mode == pki.Server {
		m.relaysChanged(now, e, relays)
		met := !m.reserve.has(c.ID)
		m.reserve.keep(now, c)
		if met && m.reserve.few() {
			m.saveReserve(now) // a node that is killed now must find back
		}
	}
	if c.MinEpoch > m.trust.MinEpoch[c.ID] {
		m.effects.Trust = true
		m.saveReserve(now) // a revocation holds after a kill, too
		m.stir(now)
	}
	return e
}
