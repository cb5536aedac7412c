package liveness

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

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
func (j *Detector) declareDead(now time.Time, s *suspicion, why DeathReason, r reading) {
	e := s.entry
	hist := j.history(e.ID)
	hist.verdict = j.verdictOn(now, s, why, r)
	hist.decide(e, r)
	hist.silent = j.SilentSince(e)
	hist.past.Fell(now, e.Born(), why, j.detector.Own(e.ID, e.Period))
	hist.since = s.since
	hist.incarnation = e.Incarnation
	j.detector.Fell(e.ID)
	text := s.describe(why) + hist.describe(now)
	j.clearSuspicion(e.ID)
	j.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == Stalled)
	if hint.Stalled { // conclude has already reported a silent server
		j.report(now, hint)
	}
	j.repeat(now, e, hint)
	j.cfg.Node.Judged(now, e, text)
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
func (j *Detector) history(id pki.ID) *history {
	hist := j.histories[id]
	if hist == nil {
		hist = &history{}
		j.histories[id] = hist
	}
	return hist
}

// Returns reports whether a newly received heartbeat revives a dead or unheard peer. A heartbeat
// from before the failure was merely delayed, and does not count.
func (j *Detector) Returns(now time.Time, e *view.Entry) bool {
	if limit := j.limitOf(e); limit > 0 && e.Age(now) > limit {
		return false // the heartbeat is already overdue
	}
	hist := j.histories[e.ID]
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
func (j *Detector) Recovery(now time.Time, e *view.Entry) Recovery {
	hist := j.histories[e.ID]
	if hist == nil || e.State != view.Dead {
		return Recovery{}
	}
	newHeartbeat := e.HeartbeatSequence > 0 && !hist.seen.Equal(e.Seen)
	return Recovery{Resumed: newHeartbeat && hist.resumed(e) && !j.overdue(now, e), Hold: hist.past.HeldFor(now)}
}
