package liveness

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Cause is the rule by which a peer was declared dead. Its values appear in JSON output.
type Cause string

// The causes of a verdict.
const (
	CauseExited     Cause = "exited"     // its host closed a connection and refuses new ones
	CauseRefused    Cause = "refused"    // connections were refused throughout the grace period
	CauseUnanswered Cause = "unanswered" // calls went unanswered throughout the grace period
	CauseOverdue    Cause = "overdue"    // calls failed, and its heartbeat age exceeded the threshold
	CauseStalled    Cause = "stalled"    // it responded, but its heartbeat age exceeded the threshold
	CauseNoCalls    Cause = "no-calls"   // a client-mode member stopped calling
)

// byAge reports whether the rule compares the heartbeat age with a threshold.
func (c Cause) byAge() bool { return c == CauseOverdue || c == CauseStalled || c == CauseNoCalls }

// A Verdict is the evidence that a node had when it declared a peer dead.
type Verdict struct {
	At        time.Time
	Cause     Cause
	Age       time.Duration // age of the peer's latest heartbeat
	Limit     time.Duration // the failure threshold that applied; 0 if there was none yet
	Interval  time.Duration // the peer's usual heartbeat interval; 0 for a client-mode member
	Failures  int           // failed calls since the peer last showed that it was alive
	Witnesses int           // other members that reported the peer; at most 8 are counted
}

// Verdict returns the evidence against a dead peer, or nil if the peer is not dead.
func (d *Detector) Verdict(e *view.Entry) *Verdict {
	hist := d.histories[e.ID]
	if hist == nil || e.State != view.Dead {
		return nil
	}
	v := hist.verdict
	return &v
}

// verdictOn collects the evidence against a suspect that is about to be declared dead.
func (d *Detector) verdictOn(now time.Time, s *suspicion, why DeathReason, r reading) Verdict {
	e := s.entry
	if !e.Server() {
		return Verdict{At: now, Cause: CauseNoCalls, Age: r.age, Limit: r.limit}
	}
	v := Verdict{
		At: now, Age: r.age, Limit: r.limit, Interval: d.detector.Own(e.ID, e.Period),
		Failures: s.calls, Witnesses: s.reporters,
	}
	switch {
	case why == Stalled:
		v.Cause = CauseStalled
	case s.gone():
		v.Cause = CauseExited
	case !d.unrefuted(now, s): // the heartbeat age ended the grace period early
		v.Cause = CauseOverdue
	case s.refused:
		v.Cause = CauseRefused
	default:
		v.Cause = CauseUnanswered
	}
	return v
}

// A history holds what has been reported and decided about a peer. It outlives a suspicion.
type history struct {
	past        FailureHistory
	since       time.Time // a heartbeat produced after this shows that the peer is back
	silent      time.Time // see Detector.SilentSince
	incarnation uint64
	reported    time.Time // when a hint about the peer was last queued
	stalled     bool      // Stalled of that hint
	exited      bool      // Exited of that hint
	verdict     Verdict
	reading     reading   // that made the peer late or dead
	seen        time.Time // when the heartbeat of that reading arrived
}

// decide records the reading of the peer's latest heartbeat as the reason for its state.
func (h *history) decide(e *view.Entry, r reading) {
	h.reading = r
	h.seen = e.Seen
}

// resumed reports whether a dead peer has restarted, or has produced a heartbeat since it failed. An earlier heartbeat
// was merely delayed.
func (h *history) resumed(e *view.Entry) bool {
	restarted := h.incarnation != e.Incarnation
	return restarted || e.Born().After(h.since.Add(refuteSlack))
}

// declareDead marks a suspect dead, records the evidence and notifies the node.
func (d *Detector) declareDead(now time.Time, s *suspicion, why DeathReason, r reading) {
	e := s.entry
	hist := d.history(e.ID)
	hist.verdict = d.verdictOn(now, s, why, r)
	hist.decide(e, r)
	hist.silent = d.SilentSince(e)
	hist.past.Fell(now, e.Born(), why, d.detector.Own(e.ID, e.Period))
	hist.since = s.since
	hist.incarnation = e.Incarnation
	d.detector.Fell(e.ID)
	text := s.describe(why) + hist.describe(now)
	d.clearSuspicion(e.ID)
	d.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == Stalled)
	if hint.Stalled { // conclude has already reported a silent server
		d.report(now, hint)
	}
	d.repeat(now, e, hint)
	d.cfg.Node.Judged(now, e, text)
}

// describe returns a summary of the evidence for a verdict.
func (s *suspicion) describe(why DeathReason) string {
	switch {
	case why == Stalled:
		return "stalled: still responding"
	case s.refused:
		return "silent: connection refused"
	}
	return "silent: not responding"
}

// describe returns the figures of a new verdict, and any hold. It omits a threshold that played no part.
func (h *history) describe(now time.Time) string {
	text := fmt.Sprintf(", no heartbeat for %s", tenths(h.reading.age))
	if h.verdict.Cause.byAge() {
		text = ", " + h.reading.String()
	}
	if hold := h.past.HeldFor(now); hold > 0 {
		text += fmt.Sprintf("; held dead for %s after three failures", hold.Truncate(time.Second))
	}
	return text
}

// history returns a peer's history, creating it if there is none.
func (d *Detector) history(id pki.ID) *history {
	hist := d.histories[id]
	if hist == nil {
		hist = &history{}
		d.histories[id] = hist
	}
	return hist
}

// Returns reports whether a newly received heartbeat revives a dead or unheard peer. A heartbeat
// from before the failure was merely delayed, and does not count.
func (d *Detector) Returns(now time.Time, e *view.Entry) bool {
	if limit := d.limitOf(e); limit > 0 && e.Age(now) > limit {
		return false // the heartbeat is already overdue
	}
	hist := d.histories[e.ID]
	if e.State != view.Dead || hist == nil {
		return true
	}
	return hist.resumed(e) && hist.past.Returns(now)
}

// A Recovery says what keeps a dead peer from being alive again.
type Recovery struct {
	Resumed bool          // it produces heartbeats again
	Hold    time.Duration // how much longer it stays dead in any case, because it is flapping
}

// Recovery returns the progress of a dead peer's return, or zero if the peer is not dead.
func (d *Detector) Recovery(now time.Time, e *view.Entry) Recovery {
	hist := d.histories[e.ID]
	if hist == nil || e.State != view.Dead {
		return Recovery{}
	}
	newHeartbeat := e.HeartbeatSequence > 0 && !hist.seen.Equal(e.Seen)
	return Recovery{Resumed: newHeartbeat && hist.resumed(e) && !d.overdue(now, e), Hold: hist.past.HeldFor(now)}
}
