package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Call describes a call that failed.
type Call struct {
	To      pki.ID
	Begun   time.Time
	Probe   bool // it was a probe, for any reason
	Slow    bool // it needed a handshake, which is slow on a busy machine, or waited behind application data
	Refused bool // the connection was refused at an address where the peer answered before

	Closed time.Time // when the peer's host last closed a connection (see [Detector.Closed]); may be zero
	Hidden bool      // the peer may lack a working relay, so members may be unable to reach it and refute
}

// Failed records a failed call. If the failure can be trusted, the peer becomes a suspect, and is probed
// again or declared dead, depending on the evidence.
//
// A call that timed out counts only if this node heard from some peer during it. Otherwise, a node that is repeatedly
// paused for seconds would declare every peer that it called dead.
//
// One failed routine probe that took longer than longProbe causes a hint at once, to make up for the wait. It does
// not if another recent timeout suggests message loss. A verdict still takes two failed calls.
func (d *Detector) Failed(now time.Time, c Call) {
	e := d.cfg.View.Get(c.To)
	s := d.suspicion(c.To)
	routineProbe := c.Probe && s == nil
	suspectProbe := c.Probe && s != nil && !c.Begun.Before(s.probed)
	if suspectProbe {
		s.probing = false
	}

	if !Monitored(e) {
		return
	}
	expected := s == nil && OneWay(e) // the peer is known to be running but unreachable
	if expected || !d.Counts(now, c) {
		return
	}

	// wasConnected takes silence during a probe as a sign that this node is cut off. That holds only if a
	// control probe was sent, which only suspects cause. A quiet network may send nothing during a routine
	// probe, such as a ring probe, so such a probe counts as an ordinary call.
	otherSuspects := slices.ContainsFunc(d.suspects, func(o *suspicion) bool { return o != s })
	if !suspectProbe && !otherSuspects {
		c.Probe = false
	}

	s = d.suspect(now, e)
	s.calls++
	// A closed connection indicates an exit, unless the peer has produced a heartbeat since.
	if !c.Closed.IsZero() && !e.Born().After(c.Closed.Add(refuteSlack)) {
		s.exit()
	}

	switch {
	case c.Refused && !s.gone():
		if s.failures == 0 {
			d.startGrace(now, s, c)
		}
		s.refused = true
		s.failures = enough // one refusal counts as much as repeated timeouts
		s.failed = now
		if !s.exited {
			d.sendControl(now, s.id) // a refusal is too quick for the control probe that probe schedules
		}
	case s.isNewEvidence(c) && d.wasConnected(now, c):
		s.failures++
		if s.failures == 1 {
			d.startGrace(now, s, c)
		}
		slowProbe := routineProbe && now.Sub(c.Begun) > longProbe
		noRecentFailure := now.Sub(d.lastFailed) > rareFailure
		if slowProbe && noRecentFailure && !s.indirect && !d.Overloaded() {
			d.report(now, s.hint(false)) // so that the members' slow probes overlap with this node's second
		}
		s.failed = now
		d.lastFailed = now
	}

	d.conclude(now, s)
	undecided := d.suspicion(c.To) == s && s.failures < enough
	failedInstantly := c.Probe && now.Sub(c.Begun) < checkSoon
	if undecided && !failedInstantly {
		d.probe(now, s) // if probes fail instantly, Check retries them, to avoid a busy loop
	}
}

// isNewEvidence reports whether a failed call adds to the evidence. It does not if the suspect already
// refuses connections or has been heard from since, or if the call overlapped an earlier failed one.
func (s *suspicion) isNewEvidence(c Call) bool {
	heardSince := s.entry.Born().After(c.Begun) || s.entry.Direct.Shown.After(c.Begun)
	overlapped := s.failures > 0 && c.Begun.Before(s.failed)
	return !s.refused && !heardSince && !overlapped
}

// Closed records that a peer's host closed a connection that the peer itself had not shut down.
// That is what the operating system does when a process exits. A firewall that rejects packets
// refuses connections just as the host of a killed process does, but it never closes one.
//
// Closed affects only a current suspicion. For later ones, the caller sets [Call.Closed].
func (d *Detector) Closed(now time.Time, id pki.ID) {
	if s := d.suspicion(id); s != nil && Monitored(s.entry) {
		s.exit()
		d.conclude(now, s)
	}
}

// exit records that the suspect's process appears to have exited. That is news even to the members
// that already know of the suspicion.
func (s *suspicion) exit() {
	if !s.exited {
		s.exited = true
		s.members = s.members[:s.reporters] // so that the members that this node notified are notified again
	}
}

// conclude reports an unresponsive suspect, and declares it dead once its grace period is over or
// waived. It first requires proof that the network works: another peer must have answered a call
// that began after the last failure. If there is no other peer, a refused connection is enough.
func (d *Detector) conclude(now time.Time, s *suspicion) {
	if s.failures < enough {
		return
	}
	d.report(now, s.hint(false))
	graceWaived := s.gone() || d.failedByAge(now, s)
	if !graceWaived && !d.unrefuted(now, s) {
		return
	}
	networkWorks := d.answeredSince(s.failed, s.id) || d.onlyPeerRefuses(s)
	if !networkWorks {
		d.sendControl(now, s.id)
		return
	}

	// A sampled peer may only be unreachable, with no neighbor of this node to say so. Its own neighbors decide.
	if s.entry.OnlySampled() && !s.gone() {
		d.cfg.Node.Drop(now, s.entry)
		return
	}
	d.declareDead(now, s, Silent, d.gossipReading(now, s.entry))
}

// failedByAge reports whether the age of an unresponsive suspect's heartbeat confirms its failure.
// If the failed calls prove little, the age must also exceed what gossip delay can explain.
//
// In a partial view, an old heartbeat is usual for a peer that is not active. Such a peer may also have just left, and
// the news takes about as long to arrive as the grace period lasts.
func (d *Detector) failedByAge(now time.Time, s *suspicion) bool {
	if d.Partial && !s.entry.Active {
		return false
	}
	if s.indirect {
		now = now.Add(-refuteTime)
	}
	return d.overdue(now, s.entry)
}

// onlyPeerRefuses reports whether the suspect refuses connections and there is no other alive or late
// server-mode peer. The refusal is then the only possible proof that the network works.
func (d *Detector) onlyPeerRefuses(s *suspicion) bool {
	isOther := func(e *view.Entry) bool { return e.ID != s.id && Monitored(e) }
	return s.refused && !slices.ContainsFunc(d.cfg.View.Entries(), isOther)
}
