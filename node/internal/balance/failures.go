package balance

import (
	"math"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

const (
	failureWindow = 32          // calls that a failure rate covers, unless the last second had more
	failureMemory = time.Minute // time constant with which all counts fade
	penaltyTime   = 3           // the same, in seconds of age, while a provider is failing
	minFailures   = 2           // fewer never make a provider failing
	forgiveness   = 0.05        // see Policy.forgive
	longStreak    = 8           // failures in a row that make the earlier successes irrelevant

	// minEvidence is the log-likelihood ratio at which two failure rates differ. Equal rates reach it
	// about once in a thousand comparisons.
	minEvidence = 5
)

// A tally counts recent calls. A call counts from its start, so an open stream or tunnel is a success.
type tally struct{ calls, failed float64 }

func (t tally) times(factor float64) tally { return tally{t.calls * factor, t.failed * factor} }

func (t tally) plus(u tally) tally { return tally{t.calls + u.calls, t.failed + u.failed} }

func (t tally) rate() float64 {
	if t.calls <= 0 {
		return 0
	}
	return min(1, t.failed/t.calls)
}

// logLikelihood returns how well the tally's own rate explains it.
func (t tally) logLikelihood() float64 {
	r := t.rate()
	if r <= 0 || r >= 1 {
		return 0
	}
	return t.calls * (r*math.Log(r) + (1-r)*math.Log(1-r))
}

// worseThan reports whether t has a significantly higher failure rate than u, by the G-test.
func (t tally) worseThan(u tally) bool {
	return t.rate() > u.rate() && t.logLikelihood()+u.logLikelihood()-t.plus(u).logLikelihood() > minEvidence
}

// tallyOf adds up the tallies of the providers in a group that can get calls.
func tallyOf(group []*Provider) (sum tally) {
	for _, v := range group {
		if v.state != Down && !v.failures.failing {
			sum = sum.plus(v.failures.tally)
		}
	}
	return sum
}

// failures tracks the failed calls of one provider.
type failures struct {
	tally
	streak  int
	failing bool // it fails more calls than others, and that evidence has not faded yet

	// limit is the fewest calls in flight at which a call has recently failed. A provider that only sheds
	// load keeps that many while it is failing. For a broken one, it soon falls to zero.
	limit int
}

// avoided reports whether another call would probably fail.
func (v *Provider) avoided() bool { return v.failures.failing && v.running >= v.failures.limit }

func (f *failures) begin(running int, perSecond float64) {
	if f.failing && running <= f.limit { // a success says nothing about a higher load
		return
	}
	window := max(failureWindow, perSecond) + float64(running)
	if f.calls++; f.calls > window {
		f.tally = f.times(window / f.calls)
	}
}

// fail records the failure of a call that began with others in flight.
func (p *Policy) fail(now time.Time, v *Provider, others int) {
	f := &v.failures
	switch {
	case f.failed < 1:
		f.limit = others
	case !f.failing:
		f.limit = min(others, 2*f.limit+1)
	case others < f.limit:
		f.limit = others - others/4
	}
	if !f.failing {
		p.forgive(v.Tier)
	}
	v.usage.fail()
	f.failed++
	f.calls = max(f.calls, f.failed)
	if f.streak++; f.streak == longStreak && f.failed < 1.5*longStreak { // at a higher rate, streaks are common
		f.tally = tally{longStreak, longStreak}
	}
	p.compareFailures()
	if f.failing || v.breaker.ejected() {
		return
	}
	// Only calls to other providers can show whether the requests are at fault. Their share is half the
	// square of the failure rate, so rare failures cost almost none.
	p.doubt = min(2, p.doubt+f.rate()/2)
	if f.streak == longStreak {
		p.widen(now, p.width+1)
	}
}

// forgive weakens the evidence against unused failing or farther providers, because a call has failed
// in a tier. The more calls fail anyway, the likelier that evidence is chance, and the less a probe matters.
func (p *Policy) forgive(tier int) {
	unused := lists.Filter(p.providers, func(v *Provider) bool {
		return v.running == 0 && (v.failures.failing || v.Tier > tier && v.failures.failed >= 1)
	})
	for _, v := range unused {
		v.failures.tally = v.failures.times(1 - forgiveness/float64(len(unused)))
	}
}

// compareFailures marks the providers that fail more calls than the rest of their group, or than another group.
func (p *Policy) compareFailures() {
	sums := p.sums[:0]
	for _, group := range p.groups {
		sums = append(sums, tallyOf(group))
	}
	p.sums = sums
	for _, v := range p.providers {
		f := &v.failures
		counted := !f.failing
		if f.failing = false; f.failed < minFailures || !v.Usable() || p.Ordered {
			continue
		}
		for i, others := range sums {
			if counted && v.Tier == p.groups[i][0].Tier {
				others = others.plus(f.times(-1))
			}
			f.failing = f.failing || f.worseThan(others)
		}
	}
}

func (p *Policy) fadeFailures(elapsed time.Duration, age float64) {
	slowly, quickly := math.Exp(-elapsed.Seconds()/failureMemory.Seconds()), math.Exp(-age/penaltyTime)
	p.doubt *= quickly
	for _, v := range p.providers {
		if f := &v.failures; f.failing {
			f.tally = f.times(quickly)
		} else {
			f.tally = f.times(slowly)
		}
	}
	p.compareFailures()
}
