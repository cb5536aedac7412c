package liveness

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A fall is what stays of a verdict.
type fall struct {
	past        stale.Past
	since       time.Time // a beat made later shows that the peer is back
	incarnation uint64
	told        time.Time // when others were last told that it seems to fail
	stalled     bool      // what they were told
	exited      bool      // likewise
	verdict     Verdict
}

// convict finds a peer dead.
func (j *Judge) convict(now time.Time, s *suspicion, why stale.Reason) {
	e := s.about
	f := j.fall(e.ID)
	f.verdict = j.verdictOn(now, s, why)
	f.past.Fell(now, e.Born(), why, j.detector.Own(e.ID, e.Period))
	f.since, f.incarnation = s.since, e.Incarnation
	j.detector.Fell(e.ID)
	text := fmt.Sprintf("%s, no heartbeat for %s", s.found(why), tenths(e.Age(now)))
	j.acquit(e.ID)
	j.cfg.View.Convict(now, e.ID, why.String())
	hint := s.hint(why == stale.Stalled)
	if hint.Stalled {
		j.tell(now, hint)
	}
	j.repeat(now, e, hint)
	j.cfg.Node.Judged(now, e, text)
}

// found says what a verdict stands on.
func (s *suspicion) found(why stale.Reason) string {
	switch {
	case why == stale.Stalled:
		return "stalled: still responding"
	case s.refused:
		return "silent: connection refused"
	}
	return "silent: not responding"
}

func tenths(d time.Duration) time.Duration { return d.Round(time.Second / 10) }

func (j *Judge) fall(id pki.ID) *fall {
	f := j.falls[id]
	if f == nil {
		f = &fall{}
		j.falls[id] = f
	}
	return f
}

// Returns tells whether a beat that was just heard brings a peer back that is dead, or that was never heard before. One of before its fall was only
// on its way for long.
func (j *Judge) Returns(now time.Time, e *view.Entry) bool {
	if limit := j.limitOf(e); limit > 0 && e.Age(now) > limit {
		return false
	}
	f := j.falls[e.ID]
	if e.State != view.Dead || f == nil {
		return true
	}
	return (f.incarnation != e.Incarnation || e.Born().After(f.since.Add(refuteSlack))) && f.past.Returns(now)
}
