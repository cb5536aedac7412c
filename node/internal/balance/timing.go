package balance

import (
	"math"
	"time"
)

// Response times are averaged and compared as logarithms, so that a few long calls do not dominate.
const (
	// resolution is added to every response time. Smaller differences are mostly scheduling delay.
	resolution = 2 * time.Millisecond

	timeWindow  = 16   // calls that an estimate covers, plus twice those in flight
	noiseWindow = 64   // calls that the noise of a method covers
	confidence  = 2    // standard errors by which an estimate may be wrong
	tolerance   = 0.22 // ln 1.25: a smaller difference is ignored
	outlier     = math.Ln2

	// persistence is how long responses must be late before that counts as a queue rather than a pause.
	persistence = 250 * time.Millisecond

	// A provider has stalled if it leaves stallCalls unanswered for stallTime plus probeSpacing response times.
	stallCalls = 8
	stallTime  = 500 * time.Millisecond

	probeAge     = 3  // in seconds of age, before an estimate is renewed with a call
	probeSpacing = 15 // in response times; replaces probeAge if it is longer, up to maxPause
	queueMemory  = 5  // half-lives after which a queue is forgotten
)

// logOf converts a response time to the logarithmic scale of estimates.
func logOf(d time.Duration) float64 { return math.Log((max(d, 0) + resolution).Seconds()) }

// An estimate is a moving average over calls.
type estimate struct {
	mean   float64 // of the log response time
	load   float64 // mean log of the calls in flight at the start, including the call itself
	weight float64 // number of samples; zero if there is none
}

// duration converts the mean back to a response time. It is the inverse of logOf.
func (e estimate) duration() time.Duration {
	return time.Duration(math.Exp(e.mean)*float64(time.Second)) - resolution
}

// A lane tracks the calls of one method to one provider.
type lane struct {
	*method
	failures failures
	warmUp   warmUp
	running  int
	recent   estimate
	baseline estimate // the lowest that recent has reliably been
	last     float64  // the latest sample, as a logarithm
	sampled  moment
	began    time.Time // of the latest call

	unanswered int // calls that have begun since one ended
	silentFrom time.Time
	lateFrom   time.Time // since when all responses have been late; zero if the last was not
	queued     moment    // when a queue was last seen
	avoided    time.Time // when a call last went elsewhere because of the response time
}

// lane returns the provider's lane for a method, and creates it on first use.
func (v *Provider) lane(m *method) *lane {
	for len(v.lanes) <= m.index {
		v.lanes = append(v.lanes, nil)
	}
	if v.lanes[m.index] == nil {
		v.lanes[m.index] = &lane{method: m}
	}
	return v.lanes[m.index]
}

// margin returns by how much the mean of an estimate may be wrong. atLeast and atMost return the resulting bounds.
func (m *method) margin(e estimate) float64  { return confidence * m.noise / math.Sqrt(e.weight) }
func (m *method) atLeast(e estimate) float64 { return e.mean - m.margin(e) }
func (m *method) atMost(e estimate) float64  { return e.mean + m.margin(e) }

// begin records the start of a call, and returns how many were already in flight. If the provider has left many calls
// unanswered for long, begin records that as a queue.
func (l *lane) begin(now time.Time) (ahead int) {
	l.calls++
	l.began = now
	l.unanswered++
	if l.unanswered == 1 {
		l.silentFrom = now
	}
	silence := now.Sub(l.silentFrom)
	stalled := l.unanswered > stallCalls && silence > stallTime && l.baseline.weight > 0 &&
		(silence-stallTime).Seconds() > probeSpacing*math.Exp(l.atMost(l.baseline))
	if stalled { // no response arrives to update the estimate, so the silence counts as one
		l.recent = estimate{mean: logOf(silence), load: math.Log(float64(l.running)), weight: 1}
		l.queued = moment{now, l.calls}
		l.sampled = l.queued
	}
	l.running++
	return l.running - 1
}

// observe records the response time of a call, and updates the estimate, the baseline and the detection of a queue.
// ahead is the number of calls that were in flight when the call began.
func (l *lane) observe(now time.Time, took time.Duration, ahead int) {
	sample := logOf(took)
	recent := &l.recent
	current := moment{now, l.calls}
	if recent.weight > 0 {
		l.noise += (math.Abs(sample-l.last) - l.noise) / min(l.samples, noiseWindow)
		recent.weight *= math.Exp(-current.since(l.sampled))
	}
	l.samples++
	recent.weight = min(recent.weight+1, float64(timeWindow+2*l.running))
	recent.mean += (sample - recent.mean) / recent.weight
	recent.load += (math.Log(float64(ahead+1)) - recent.load) / recent.weight
	l.last = sample
	l.sampled = current

	// The baseline starts from the first call that had the provider to itself, and then follows any settled estimate
	// with a lower upper bound. An estimate is not settled while most calls are still in flight, because the short
	// calls of a burst end first.
	switch settled := recent.weight > float64(l.running); {
	case l.baseline.weight == 0 && ahead == 0:
		l.baseline = estimate{mean: sample, weight: 1}
	case !settled:
	case l.baseline.weight == 0,
		l.atMost(*recent) < l.atMost(l.baseline) && (recent.mean <= l.baseline.mean || l.samples > timeWindow):
		l.baseline = *recent
	}
	// Responses must stay late for the time given by persistence before they count as a new queue.
	switch late := l.baseline.weight > 0 && min(sample, l.atLeast(*recent)) > l.atMost(l.baseline)+tolerance; {
	case l.queueAge(now) < queueMemory && ahead > 0 && min(sample, recent.mean) > l.baseline.mean+tolerance:
		l.queued = current // a known queue needs less evidence
	case !late:
		l.lateFrom = time.Time{}
	case l.queueAge(now) < queueMemory, !l.lateFrom.IsZero() && now.Sub(l.lateFrom) >= persistence:
		l.queued = current
	case l.lateFrom.IsZero():
		l.lateFrom = now
	}
}

// queueAge returns how long ago a queue was last seen, or queueMemory if none ever was. The unit is the half-life of
// the predicted delay, which is one second of age or four response times, whichever is longer.
func (l *lane) queueAge(now time.Time) float64 {
	if l.queued.at.IsZero() {
		return queueMemory
	}
	return moment{now, l.calls}.since(l.queued) / max(1, 4*math.Exp(l.recent.mean))
}

// known reports whether the estimate is current, or is about to be renewed by a call in flight.
func (l *lane) known(now time.Time) bool {
	if l.recent.weight == 0 || l.streams() {
		return false
	}
	if l.running > 0 && now.Sub(l.began) < maxPause {
		return true
	}
	elapsed := now.Sub(l.sampled.at)
	return elapsed < probeAge*time.Second || moment{now, l.calls}.since(l.sampled) < probeAge ||
		elapsed < min(maxPause, probeSpacing*l.recent.duration())
}

// growth returns the logarithm of the factor by which another call would exceed the recent load.
func (l *lane) growth() float64 { return math.Log(float64(l.running+1)) - l.recent.load }

// delay returns how many seconds another call would take beyond the baseline. Behind a queue, the response
// time is proportional to the calls in flight. The prediction fades, so that the provider gets more calls
// until it either queues again or has them all.
func (l *lane) delay(now time.Time) float64 {
	age := l.queueAge(now)
	if age >= queueMemory || !l.known(now) {
		return 0
	}
	return max(0, math.Exp(l.recent.mean+l.growth()-age*math.Ln2)-math.Exp(l.baseline.mean))
}

// expected returns the seconds that another call would take, or zero if that is unknown.
func (l *lane) expected(now time.Time) float64 {
	switch {
	case !l.known(now):
		return 0
	case l.queueAge(now) < queueMemory:
		return math.Exp(l.baseline.mean) + l.delay(now)
	}
	return math.Exp(l.recent.mean - l.relief())
}

// relief returns by how much the estimate may overstate the log response time, because the provider
// has fewer calls now.
func (l *lane) relief() float64 {
	if l.baseline.weight == 0 {
		return 0
	}
	return max(0, min(-l.growth(), l.recent.mean-l.baseline.mean))
}

// correctBaseline uses a call that bypassed a nearer provider to correct that provider's baseline. It applies only if
// the farther provider had no other call of the method. If the farther provider is no faster, the requests have become
// more expensive, and the baseline rises. If it is much faster, the nearer provider was already overloaded when its
// baseline was taken, and the baseline falls.
func (c *Call) correctBaseline(took time.Duration) {
	if c.bypassed == nil || c.ahead > 0 {
		return
	}
	near, far := c.bypassed.lane(c.method), c.provider.lane(c.method)
	extra := extraRTT(c.bypassed, c.provider)
	switch {
	case near.baseline.weight == 0: // nothing to correct
	case far.recent.weight > 2 && far.atMost(far.recent)+tolerance < min(near.baseline.mean, near.atLeast(near.recent)):
		// The farther provider is certainly faster.
		near.baseline = estimate{mean: logOf(far.recent.duration() - extra), weight: far.recent.weight}
	case max(logOf(took), far.recent.mean)+tolerance < min(near.baseline.mean, near.recent.mean):
		// It seems faster, but has had too few calls to be sure, so make another comparison due.
		c.method.compared = 0
	case far.atMost(far.recent) > near.recent.mean:
		// It is no faster.
		near.baseline.mean = max(near.baseline.mean, min(logOf(min(took, far.recent.duration())-extra), near.recent.mean))
	}
}

// extraRTT returns how much farther far is than near. It is zero if far has not been measured.
func extraRTT(near, far *Provider) time.Duration { return max(0, far.RTT-near.RTT) }
