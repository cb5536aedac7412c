package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// hearAll takes beats: those whose place is within held belong to these, the others to contacts. It tells how many were news. One that
// would cost more hashes than are left for the message is skipped, as if it had not been told: whoever lies spends his own beats, and
// nobody else's. Asked tells that they came in an answer to a call of this node's own.
func (m *Machine) hearAll(now time.Time, from pki.ID, asked bool, beats []IndexedBeat, held []*view.Entry, contacts []*view.Contact) (news int) {
	left := uint64(maxHashes)
	for _, b := range beats {
		var e *view.Entry
		switch {
		case b.Index < len(held):
			e = m.view.Still(held[b.Index])
		case b.Index-len(held) < len(contacts):
			e = m.view.Get(contacts[b.Index-len(held)].ID)
		}
		cost := e.Steps(b.Contact, b.Beat)
		if cost > left {
			continue
		}
		left -= cost
		switch m.hearOf(now, from, asked, e, b) {
		case view.Advanced, view.Revived:
			news++
		case view.FalseLink, view.Known, view.Unheld:
		}
	}
	return news
}

// hear takes one beat.
func (m *Machine) hear(now time.Time, from pki.ID, asked bool, id pki.ID, b IndexedBeat) view.BeatVerdict {
	return m.hearOf(now, from, asked, m.view.Get(id), b)
}

// hearOf takes a beat of somebody who was looked up already, or nil.
func (m *Machine) hearOf(now time.Time, from pki.ID, asked bool, e *view.Entry, b IndexedBeat) view.BeatVerdict {
	if e == nil || !e.Server() && e.ID != from {
		return view.Unheld
	}
	seen := e.Seen
	var age time.Duration
	if e.BeatSequence < b.Sequence {
		age = e.Completed(now) // as it was before
	}
	verdict := e.Advance(now, b.Contact, b.Beat)
	if asked && (verdict == view.Advanced || verdict == view.Revived) {
		e.Relied()
	}
	switch verdict {
	case view.Advanced:
		m.judge.Progressed(now, e, age, seen)
	case view.Revived:
		m.revive(now, e)
	case view.FalseLink:
		m.alarm(now, &m.attempt(from).lastLie, alarmSpacing, KindMisbehaved, Warning, from,
			"sent a heartbeat for %s that failed hash chain verification", e.Name)
	case view.Known, view.Unheld:
	}
	return verdict
}

// revive brings a peer back that advanced, if the judge believes that.
func (m *Machine) revive(now time.Time, e *view.Entry) {
	if !m.judge.Returns(now, e) {
		m.effects.Links = m.effects.Links || e.State == view.Dead
		return
	}
	was, ok := m.resurrect(now, e)
	if !ok {
		return
	}
	m.aliveChanged(now)
	if a := m.attempts[e.ID]; a != nil {
		a.failures, a.delay, a.next = 0, 0, time.Time{}
	}
	detail := "heartbeat received (was " + was.String() + ")"
	if was == view.Unheard {
		detail = "first heartbeat received"
	}
	m.notice(KindAlive, Info, e.ID, "%s", detail)
	if was == view.Unheard {
		m.judge.Came(now)
		m.distances.Came(e)
		m.sooner(now)
	}
	if e.Mode == pki.Server {
		m.reserve.heard(now, e.Contact, m.view)
		if was == view.Dead || !e.Instead {
			m.queue(now, e.ID)
		}
		m.regain(now, e)
	}
}
