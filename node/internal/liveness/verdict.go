package liveness

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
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
	Own       time.Duration // the peer's usual heartbeat interval; 0 for a client-mode member
	Failures  int           // failed calls since the peer last showed that it was alive
	Witnesses int           // other members that reported the peer; at most 8 are counted
}

// Verdict returns the evidence against a dead peer, or nil if the peer is not dead.
func (j *Detector) Verdict(e *view.Entry) *Verdict {
	hist := j.histories[e.ID]
	if hist == nil || e.State != view.Dead {
		return nil
	}
	v := hist.verdict
	return &v
}

// verdictOn collects the evidence against a suspect that is about to be declared dead.
func (j *Detector) verdictOn(now time.Time, s *suspicion, why DeathReason, r reading) Verdict {
	e := s.entry
	if !e.Server() {
		return Verdict{At: now, Cause: CauseNoCalls, Age: r.age, Limit: r.limit}
	}
	v := Verdict{
		At: now, Age: r.age, Limit: r.limit, Own: j.detector.Own(e.ID, e.Period),
		Failures: s.calls, Witnesses: s.reporters,
	}
	switch {
	case why == Stalled:
		v.Cause = CauseStalled
	case s.gone():
		v.Cause = CauseExited
	case !j.unrefuted(now, s): // the heartbeat age ended the grace period early
		v.Cause = CauseOverdue
	case s.refused:
		v.Cause = CauseRefused
	default:
		v.Cause = CauseUnanswered
	}
	return v
}
