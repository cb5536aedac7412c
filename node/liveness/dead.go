package liveness

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A history holds what has been reported and decided about a peer. It outlives a suspicion.
type history struct {
	past        stale.Past
	since       time.Time // a heartbeat produced after this shows that the peer is back
	silent      time.Time // see Detector.SilentSince
	incarnation uint64
	reported    time.Time // when a hint about the peer was last queued
	stalled     bool      // Stalled of that hint
	exited      bool      // Exited of that hint
	verdict     Verdict
}

// declareDead marks a suspect dead, records the evidence and notifies the node.
func (j *Detector) declareDead(now time.Time, s *suspicion, why stale.Reason) {
	e := s.entry
	hist := j.history(e.ID)
	hist.verdict = j.verdictOn(now, s, why)
	hist.silent = j.SilentSince(e)
	hist.past.Fell(now, e.Born(), why, j.detector.Own(e.ID, e.Period))
	hist.since = s.since
	hist.incarnation = e.Incarnation
	j.detector.Fell(e.ID)
	text := fmt.Sprintf("%s, no heartbeat for %s", s.describe(why), tenths(e.Age(now)))
	j.clearSuspicion(e.ID)
	j.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == stale.Stalled)
	if hint.Stalled { // conclude has already reported a silent server
		j.report(now, hint)
	}
	j.repeat(now, e, hint)
	j.cfg.Node.Judged(now, e, text)
}

// describe returns a summary of the evidence for a verdict.
func (s *suspicion) describe(why stale.Reason) string {
	switch {
	case why == stale.Stalled:
		return "stalled: still responding"
	case s.refused:
		return "silent: connection refused"
	}
	return "silent: not responding"
}

// tenths rounds d to tenths of a second, for messages.
func tenths(d time.Duration) time.Duration { return d.Round(time.Second / 10) }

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
	restarted := hist.incarnation != e.Incarnation
	producedSince := e.Born().After(hist.since.Add(refuteSlack))
	return (restarted || producedSince) && hist.past.Returns(now)
}
