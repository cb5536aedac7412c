package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Progressed records a newer heartbeat from a peer. The previous heartbeat arrived at seen and had
// reached the given age.
func (j *Detector) Progressed(now time.Time, e *view.Entry, age time.Duration, seen time.Time) {
	if j.usesThreshold(e) {
		j.detector.Heartbeat(e.ID, e.Incarnation, e.HeartbeatSequence, e.Born())
		// An age that spans an outage of this node, or that slow gossip has raised, is no sample of the
		// usual age.
		if seen.After(j.outageEnd) && j.slackOf(e) == 0 {
			j.detector.Completed(e.ID, age)
		}
	}
	if s := j.suspicion(e.ID); s != nil && j.clearedByHeartbeat(now, s, e) {
		if len(s.members) > 0 { // the suspicion has spread, and gossip would refute it too late
			j.reportAlive(now, e.ID, false)
		}
		j.clearSuspicion(e.ID)
	}
	switch {
	case e.State != view.Late:
	case j.overdue(now, e): // the peer stays late, but the reading that made it so is of an older heartbeat
		j.history(e.ID).decide(e, j.gossipReading(now, e))
	default:
		j.markOnTime(now, e)
	}
}

// clearedByHeartbeat reports whether a suspect's latest heartbeat ends the suspicion. One that was
// produced more than refuteSlack after the suspicion began always does. An earlier one does if there is
// no evidence against the peer and it is within its failure threshold.
func (j *Detector) clearedByHeartbeat(now time.Time, s *suspicion, e *view.Entry) bool {
	if e.Born().After(s.since.Add(refuteSlack)) {
		return true
	}
	noEvidence := s.failures+s.answers+s.reporters == 0
	return noEvidence && !j.overdue(now, e)
}

// Reported handles a member's report that a peer has failed. If inExchange is set, the hint came with a
// gossip exchange and needs no refutation, because the response carries the latest heartbeats. The work
// that false reports can cause is rate limited.
func (j *Detector) Reported(now time.Time, from pki.ID, e *view.Entry, h Hint, inExchange bool) {
	if !Monitored(e) || j.Starting(now) {
		return
	}

	s := j.suspicion(e.ID)
	exited := h.Exited && h.Incarnation == e.Incarnation
	justSeen := now.Sub(e.Direct.Shown) < probeSpacing
	justRefuted := s != nil && now.Sub(s.reportedAlive) < refuteTime
	// A reporter needs longer than these intervals to see a timeout, so the sign of life is the newer
	// evidence. An exit is different, because a process can exit right after a call.
	recentlyAlive := (justSeen || justRefuted) && !exited
	running := OneWay(e) || recentlyAlive
	if running && !h.Stalled && !j.overdue(now, e) {
		if !inExchange {
			j.refute(now, from, e.ID)
		}
		return
	}

	if j.Overloaded() && !exited {
		return
	}
	if s == nil {
		if !j.outbox.allowHint(now) {
			return
		}
		s = j.suspect(now, e)
	}
	if j.awaitsGossip(now, s) {
		return
	}

	// A refusal by a peer that has never answered counts only once there is a witness, so earlier probes proved nothing.
	firstWitnessOfExit := exited && s.reporters == 0

	// The sender joins the reporters, which come first in s.members.
	if !slices.Contains(s.members, from) && len(s.members) < maxInformed {
		s.members = slices.Insert(s.members, s.reporters, from)
		s.reporters++
	}
	s.stalled = s.stalled || h.Stalled
	if exited {
		s.exit()
	}

	j.report(now, s.hint(h.Stalled))
	switch {
	case exited && s.refused:
		j.conclude(now, s)
	case firstWitnessOfExit, now.Sub(s.probed) >= probeSpacing:
		j.probe(now, s)
	}
}

// SignOfLife records a sign of life from a peer that may be unreachable: it called this node (called),
// or a member reached it. This does not keep a peer alive past its failure threshold.
func (j *Detector) SignOfLife(now time.Time, e *view.Entry, called bool) {
	if e == nil || j.overdue(now, e) {
		return
	}
	s := j.suspicion(e.ID)
	if s != nil && s.gone() && !called {
		return // the member's report predates the exit
	}
	e.Direct.Shown = now
	if s == nil || s.failures+s.reporters == 0 { // there is no evidence to refute
		return
	}
	if now.Sub(s.reportedAlive) < probeSpacing {
		return
	}
	s.failures = 0
	s.calls = 0
	s.refused = false
	s.reportedAlive = now
	if called {
		s.exited = false
		j.cfg.Node.Probe(now, e, false) // if it answers, other members will reach it too
	}
	j.reportAlive(now, e.ID, called)
}

// Answered records a suspect's answer to a call that started at begun. reported is the suspect's
// own account of its latest heartbeat.
func (j *Detector) Answered(now time.Time, e *view.Entry, begun time.Time, reported view.Heartbeat) {
	s := j.suspicion(e.ID)
	if s == nil {
		return
	}
	s.probing = false
	excessAge := j.stuck(now, e, reported)
	pastThreshold := excessAge > 0 || j.overdue(now, e)
	// The peer answered after begun, so this age excludes the time that the answer took to arrive.
	missedPeriod := j.cfg.Strict || ownAge(begun, e, reported) > e.Period
	switch {
	case !Monitored(e):
		j.clearSuspicion(e.ID)
	case !pastThreshold || !missedPeriod: // the peer is making progress
		j.clearSuspicion(e.ID)
		for _, id := range s.members[:min(s.reporters, maxRefutedTo)] {
			j.refute(now, id, e.ID)
		}
	case begun.After(j.outageEnd) && !j.Outdated(now, begun): // the answer is reliable evidence of a stall
		proved := s.stalled && excessAge > probeSoon
		j.noteStall(now, s, reported, proved)
	}
}

// noteStall records that a suspect answered without making progress. Two such answers declare it
// dead. One is enough if proved is set, which means that another member also found it stalled and
// that it is well past its threshold.
func (j *Detector) noteStall(now time.Time, s *suspicion, reported view.Heartbeat, proved bool) {
	// The suspect answered, so the evidence that it is silent no longer holds.
	s.failures = 0
	s.calls = 0
	s.refused = false
	s.exited = false

	r := j.answerReading(now, s.entry, reported)
	j.markLate(now, s.entry, r)
	s.answers++
	if s.answers >= enough || proved {
		s.since = now
		j.declareDead(now, s, Stalled, r)
	}
}

// Met records the heartbeat that a peer reported about itself in a routine call. If the heartbeat
// is too old, the peer becomes a suspect and is probed again.
func (j *Detector) Met(now time.Time, e *view.Entry, reported view.Heartbeat) {
	if !Monitored(e) || e.HeartbeatSequence != reported.Sequence {
		return
	}
	e.Direct.Met = now
	s := j.suspicion(e.ID)
	if s == nil && j.Sees(now) {
		j.detector.Met(e.ID, reported.Sequence, ownAge(now, e, reported), e.Period)
	}
	if s != nil || j.stuck(now, e, reported) <= 0 {
		return
	}
	s = j.suspect(now, e)
	if reported.Age <= e.Period { // the message was delayed or the peer is lying, and a probe shows which
		j.probe(now, s)
		return
	}
	s.probed = now // this call serves as the first probe
	j.noteStall(now, s, reported, false)
}

// ownAge returns the heartbeat age that a peer reported, but no less than the time since this node
// first saw that heartbeat.
func ownAge(now time.Time, e *view.Entry, reported view.Heartbeat) time.Duration {
	return max(reported.Age, now.Sub(e.Seen))
}

// stuck returns how far a peer's self-reported heartbeat age exceeds the direct threshold. That threshold
// is lower than the usual one, because the age includes no gossip delay. The result is negative within the
// threshold, and 0 if the report cannot be assessed.
func (j *Detector) stuck(now time.Time, e *view.Entry, reported view.Heartbeat) time.Duration {
	if !Monitored(e) || e.HeartbeatSequence != reported.Sequence || !j.Sees(now) {
		return 0
	}
	return ownAge(now, e, reported) - j.detector.Direct(e.ID, e.Period)
}
