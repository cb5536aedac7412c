package liveness

import "time"

// A grace records what decides the end of a suspect's grace period, in which the suspect or another
// member can show that it is alive.
type grace struct {
	start    time.Time // when members know of the suspicion; zero until a call fails
	far      bool      // refutations travel slowly: the view is full, or the suspect may lack a relay
	reopened time.Time // when this node was called again after a gap; zero if there was none
}

// startGrace starts the grace period of a suspect after the first of a series of failed calls.
func (j *Detector) startGrace(now time.Time, s *suspicion, c Call) {
	if s.grace.start.IsZero() || s.exited {
		s.since = latest(s.since, c.Begun)
	}
	// Only members that know of the suspicion can refute it. Unless one of them has reported it, they
	// are notified after the second failed call.
	start := now.Add(probeSoon)
	if s.reporters > 0 {
		start = latest(s.since, c.Begun)
	}
	s.grace = grace{start: start, far: j.viewIsFull() || c.Hidden}
	s.indirect = OneWay(s.entry) || len(s.entry.Relays) > 0 || c.Hidden
}

// graceEnd returns when the suspect's grace period ends. Each extension below prevents false verdicts,
// which TestVerdicts or TestOutcomes in package sim counts.
func (s *suspicion) graceEnd() time.Time {
	length := refuteTime
	if s.grace.far {
		length = refuteFar
	}
	length += s.entry.QuietPace() // a quiet peer shows that it is alive with its next call
	end := s.grace.start.Add(length)

	// This node's port may have been blocked, which kept refutations out.
	end = latest(end, s.grace.reopened.Add(probeSpacing))

	// Calls to a one-way peer fail although it runs, so its next heartbeat gets time to arrive.
	if OneWay(s.entry) {
		end = latest(end, s.entry.Born().Add(refuteFar))
	}
	return end
}

// unrefuted reports whether a suspect's grace period is over, and a refutation could have arrived.
func (j *Detector) unrefuted(now time.Time, s *suspicion) bool {
	end := s.graceEnd()
	if now.Before(end) {
		return false
	}
	wasCalled := j.called.After(end.Add(-refuteTime))
	rarelyCalled := j.cfg.Silent || j.Quiet > 0 // a client or a quiet node cannot wait for a call
	return wasCalled || rarelyCalled || j.onlyPeerRefuses(s)
}
