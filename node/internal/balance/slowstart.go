package balance

import "time"

// A provider that has just become available may be cold. Without a slow start, it would be flooded before its first
// response can show a queue, or avoided as an outlier and never warm up. The slow start therefore bounds its calls in
// flight from both sides. It covers only unary methods, because a stream or tunnel may never respond.
const (
	// firstWindow is how many calls of a method a new provider may have in flight at first. It keeps as many while it
	// warms up, however slow it is.
	// One would be too few: 100 calls that fall from 1 s to 0.2 s take a full minute one after another.
	firstWindow = 2

	// Each response widens the window by windowGrowth, and so does each second, because long polls can fill it.
	windowGrowth = 0.5

	// A provider is warming up until a round of calls fails to be faster than the previous one by minImprovement. A
	// round has minRound calls, plus roundPerNoise times the method's noise, up to maxRound.
	minImprovement = 0.02 // of the log response time
	minRound       = 8
	roundPerNoise  = 80
	maxRound       = 64

	maxSlowStart = 5 * time.Minute // from the provider's first call
)

// A slowStart is the state that the methods of one provider share.
type slowStart struct {
	active    bool
	firstCall time.Time // zero until there is one
}

// begin records the start of a call.
func (s *slowStart) begin(now time.Time) {
	switch {
	case !s.active:
	case s.firstCall.IsZero():
		s.firstCall = now
	case now.Sub(s.firstCall) > maxSlowStart:
		s.active = false
	}
}

// A warmUp is the progress of one method during a provider's slow start.
type warmUp struct {
	responses       int
	round, previous estimate
	over            bool // the response time has stopped improving
}

// observe records the response time of a call. ahead is the number of calls that were in flight when it began, and
// noise is that of its method.
func (w *warmUp) observe(took time.Duration, ahead int, noise float64) {
	if w.over || ahead >= firstWindow { // the queue behind a wider window would hide the improvement
		return
	}
	w.round.weight++
	w.round.mean += (logOf(took) - w.round.mean) / w.round.weight
	if w.round.weight < min(minRound+roundPerNoise*noise, maxRound) {
		return
	}
	w.over = w.previous.weight > 0 && w.round.mean > w.previous.mean-minImprovement
	w.previous = w.round
	w.round = estimate{}
}

// startSlowly begins a slow start, whose time counts from the provider's next call.
// The provider keeps its baseline. It may have been withdrawn because of overload, and that queue must not become
// the new baseline.
func (v *Provider) startSlowly() {
	v.slowStart = slowStart{active: true}
	for _, l := range v.lanes {
		if l != nil {
			l.warmUp = warmUp{}
		}
	}
}

// noteListed begins a slow start if the provider has been added to a running policy, or has advertised the service again.
func (p *Policy) noteListed(now time.Time, v *Provider) {
	// The providers that are found while the policy starts are new only to this caller.
	added := !v.listed && now.Sub(p.started) > MaxHold
	returned := v.withdrawn && !v.Unhealthy
	v.listed = true
	v.withdrawn = v.Unhealthy
	if returned {
		v.forgetFailures()
	}
	if added || returned {
		v.startSlowly()
	}
}

// advanceSlowStart records the end of a call. timed says whether took counts as a response time.
func (c *Call) advanceSlowStart(o Outcome, took time.Duration, timed bool) {
	v := c.provider
	if o == Refused { // its backend may be restarting, which can take less time than a withdrawal
		v.startSlowly()
	}
	beganEarlier := v.slowStart.firstCall.IsZero() || c.began.Before(v.slowStart.firstCall)
	if !v.slowStart.active || beganEarlier { // an earlier call may have gone to a backend that was warm
		return
	}
	w := &v.lane(c.method).warmUp
	if o == Succeeded || o == Answered {
		w.responses++
	}
	if timed {
		w.observe(took, c.ahead, c.method.noise)
	}
}

// windowFull reports whether the provider is new and has all the calls of a method that it should have for now.
func (v *Provider) windowFull(now time.Time, m *method) bool {
	if !v.slowStart.active || v.slowStart.firstCall.IsZero() || !m.timed() {
		return false
	}
	l := v.lane(m)
	steps := float64(l.warmUp.responses) + now.Sub(v.slowStart.firstCall).Seconds()
	return float64(l.running+1) > firstWindow+windowGrowth*steps
}

// needsCall reports whether the provider is warming up and has too few calls of a method for that. Its response time
// must not count against it then.
func (v *Provider) needsCall(m *method) bool {
	if !v.slowStart.active {
		return false
	}
	l := v.lane(m)
	return !l.warmUp.over && l.running < firstWindow
}

// withCapacity returns the members whose window is not full, and reuses the slice for them. If all are full, it returns
// them all and reports that.
func withCapacity(now time.Time, m *method, members []*Provider) (_ []*Provider, allFull bool) {
	open := members[:0]
	for _, v := range members {
		if !v.windowFull(now, m) {
			open = append(open, v)
		}
	}
	if len(open) == 0 {
		return members, len(members) > 0
	}
	return open, false
}

// beyondWindow returns the provider for a call that the new providers in groups[0] cannot take. near is the offer
// of that group. The call goes farther only over an open connection, so that a slow start never makes it wait.
// Such a call is not reported as overflow.
func (p *Policy) beyondWindow(now time.Time, c *Call, near offer, groups [][]*Provider) *Provider {
	for i := 1; i < len(groups); i++ {
		far := p.offer(now, c, groups[i])
		if far.best != nil && !far.full && !far.best.breaker.ejected() {
			return p.nearestThatCan(now, c, far, groups[i:])
		}
	}
	return near.best
}
