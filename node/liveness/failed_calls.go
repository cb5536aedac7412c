package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A Call is one that had no answer.
type Call struct {
	To      pki.ID
	Begun   time.Time
	Probe   bool // of this judge's own
	Slow    bool // a handshake, which takes long on a busy machine
	Refused bool // nobody listens there, where the peer has answered before

	Closed time.Time // when the peer's host last closed a connection (see [Judge.Closed]); may be zero
	Hidden bool      // the peer has just lost its relays, so no member may be able to call it and refute a suspicion
}

// Failed takes a call without an answer.
func (j *Judge) Failed(now time.Time, c Call) {
	e, s := j.cfg.View.Get(c.To), j.suspicion(c.To)
	if s != nil && c.Probe {
		s.asking = false
	}
	if !Judgeable(e) || s == nil && OneWay(e) || !j.Counts(now, c) {
		return
	}
	s = j.suspect(now, e)
	s.calls++
	if !c.Closed.IsZero() && !e.Born().After(c.Closed.Add(refuteSlack)) {
		s.exit()
	}
	switch {
	case c.Refused && !s.gone():
		if s.failures == 0 {
			j.startGrace(now, s, c)
		}
		s.refused, s.failures, s.failed = true, enough, now
		if !s.exited {
			j.compare(now, s.id) // a refusal is too quick for the control probe that ask schedules
		}
	case s.refused || e.Born().After(c.Begun) || e.Direct.Shown.After(c.Begun) || s.failures > 0 && c.Begun.Before(s.failed) || !j.worked(now, c):
		// The failure adds no evidence: the peer already refuses connections or has been heard from
		// since, the call overlapped an earlier failed one, or this node may be cut off.
	default:
		if s.failures++; s.failures == 1 {
			j.startGrace(now, s, c)
		}
		s.failed = now
	}
	j.conclude(now, s)
	if j.suspicion(c.To) == s && s.failures < enough && (!c.Probe || now.Sub(c.Begun) >= lookSoon) {
		j.ask(now, s) // but where calls fail at once Look does, or there would be no end
	}
}

// startGrace starts the grace period of a suspect after the first of a series of failed calls.
func (j *Judge) startGrace(now time.Time, s *suspicion, c Call) {
	if s.until.IsZero() || s.exited {
		s.since = latest(s.since, c.Begun)
	}
	s.until = j.refuteBy(now, s, c)
}

// Closed records that a peer's host closed a connection that the peer itself had not shut down.
// That is what the operating system does when a process exits. A firewall that rejects packets
// refuses connections just as the host of a killed process does, but it never closes one.
//
// Closed affects only a current suspicion. For later ones, the caller sets [Call.Closed].
func (j *Judge) Closed(now time.Time, id pki.ID) {
	if s := j.suspicion(id); s != nil && Judgeable(s.about) {
		s.exit()
		j.conclude(now, s)
	}
}

// exit records that the suspect's process appears to have exited. That is news even to the members
// that were told of the suspicion.
func (s *suspicion) exit() {
	if !s.exited {
		s.exited, s.members = true, s.members[:s.tellers]
	}
}

// refuteBy returns when the time of a suspect ends, whose first call has failed. The time runs while other members know of the suspicion: only
// they can refute it.
func (j *Judge) refuteBy(now time.Time, s *suspicion, c Call) time.Time {
	known := latest(s.since, c.Begun)
	if s.tellers == 0 {
		known = now.Add(askSoon) // they are told when the second call has failed
	}
	if j.cfg.View.Full() || c.Hidden {
		return known.Add(refuteFar)
	}
	return known.Add(refuteTime)
}

// conclude finds a peer dead that does not answer, once another peer answered a call that began later. Where there is no other the refusal to
// connect shows that the network works.
func (j *Judge) conclude(now time.Time, s *suspicion) {
	if s.failures < enough {
		return
	}
	j.tell(now, s.hint(false))
	switch {
	case !s.gone() && !j.overdue(now, s.about) && !j.unrefuted(now, s):
	case j.answeredSince(s.failed, s.id), s.refused && !j.others(s.id):
		j.convict(now, s, stale.Silent)
	default:
		j.compare(now, s.id)
	}
}

// others tells whether peers are known beside one that are not dead.
func (j *Judge) others(id pki.ID) bool {
	return slices.ContainsFunc(j.cfg.View.Entries(), func(e *view.Entry) bool { return e.ID != id && Judgeable(e) })
}
