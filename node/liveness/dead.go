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
	f := j.history(e.ID)
	f.verdict, f.silent = j.verdictOn(now, s, why), j.SilentSince(e)
	f.past.Fell(now, e.Born(), why, j.detector.Own(e.ID, e.Period))
	f.since, f.incarnation = s.since, e.Incarnation
	j.detector.Fell(e.ID)
	text := fmt.Sprintf("%s, no heartbeat for %s", s.describe(why), tenths(e.Age(now)))
	j.clearSuspicion(e.ID)
	j.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == stale.Stalled)
	if hint.Stalled {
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

func tenths(d time.Duration) time.Duration { return d.Round(time.Second / 10) }

func (j *Detector) history(id pki.ID) *history {
	f := j.histories[id]
	if f == nil {
		f = &history{}
		j.histories[id] = f
	}
	return f
}

// Returns reports whether a newly received heartbeat revives a dead or unheard peer. A heartbeat
// from before the failure was merely delayed, and does not count.
func (j *Detector) Returns(now time.Time, e *view.Entry) bool {
	if limit := j.limitOf(e); limit > 0 && e.Age(now) > limit {
		return false
	}
	f := j.histories[e.ID]
	if e.State != view.Dead || f == nil {
		return true
	}
	return (f.incarnation != e.Incarnation || e.Born().After(f.since.Add(refuteSlack))) && f.past.Returns(now)
}
