package balance

import (
	"math"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

const (
	failureWindow = 64              // calls that a failure rate covers, unless the last second had more
	failureMemory = 2 * time.Minute // time constant with which all counts fade
	penaltyTime   = 3               // replaces failureMemory while a provider is failing; in seconds of age (see moment.since)
	minFailures   = 2               // a provider with fewer failures is never marked as failing
	forgiveness   = 0.05            // see Policy.forgive
	longStreak    = 8               // failures in a row that make the earlier successes irrelevant
	brokenStreak  = 4               // errors in a row, of any method, after which all methods avoid a failing provider
	minDoubt      = 1.0 / 8         // calls to a farther group per failure

	// minEvidence is the log-likelihood ratio at which two failure rates differ. Equal rates reach it
	// about once in a thousand comparisons.
	minEvidence = 5
)

// A tally counts recent calls. A call counts from its start, so an open stream or tunnel is a success.
type tally struct{ calls, failed float64 }

func (t tally) times(factor float64) tally { return tally{t.calls * factor, t.failed * factor} }

func (t tally) plus(u tally) tally { return tally{t.calls + u.calls, t.failed + u.failed} }

// rate returns the fraction of the calls that failed.
func (t tally) rate() float64 {
	if t.failed <= 0 {
		return 0
	}
	return t.failed / max(t.calls, t.failed)
}

// logLikelihood returns how well the tally's own rate explains it.
func (t tally) logLikelihood() float64 {
	r := t.rate()
	if r <= 0 || r >= 1 {
		return 0
	}
	return t.calls * (r*math.Log(r) + (1-r)*math.Log(1-r))
}

// evidence returns the log-likelihood ratio for t having a higher failure rate than u, as in the G-test.
func (t tally) evidence(u tally) float64 {
	if t.rate() <= u.rate() {
		return 0
	}
	return t.logLikelihood() + u.logLikelihood() - t.plus(u).logLikelihood()
}

// tallyOf adds up a method's tallies at the providers in a group that can get its calls.
func (m *method) tallyOf(group []*Provider) (sum tally) {
	for _, v := range group {
		if f := v.failuresOf(m); f != nil && v.state != Down && !f.failing {
			sum = sum.plus(f.tally)
		}
	}
	return sum
}

// failures tracks the failed calls of one method at one provider.
type failures struct {
	tally
	streak  int
	failing bool // it fails more calls than others, and that evidence has not faded yet

	// limit is the fewest calls in flight at which a call has recently failed. A provider that only sheds
	// load keeps that many while it is failing. For a broken one, it soon falls to zero.
	// Skipping the provider altogether would move its whole load to the next, which would then shed load too.
	limit int
}

// failuresOf returns the provider's failures for a method, or nil if the provider was never considered for it.
func (v *Provider) failuresOf(m *method) *failures {
	if m.index >= len(v.lanes) || v.lanes[m.index] == nil {
		return nil
	}
	return &v.lanes[m.index].failures
}

// likelyToFail reports whether a call of the method should avoid the provider. That is so if the method fails there at
// the current load, or if the provider has just failed several calls in a row, of any method.
func (v *Provider) likelyToFail(now time.Time, m *method) bool {
	f := v.failuresOf(m)
	if f != nil && f.failing && v.running >= f.limit {
		return true
	}
	return v.errors >= brokenStreak && now.Before(v.brokenUntil)
}

// forgetFailures ends an ejection and clears the failure rates. It is called when the provider advertises the service
// again, because the calls that it refused while it was draining or down say nothing about it now.
func (v *Provider) forgetFailures() {
	v.breaker = breaker{}
	v.errors = 0
	for _, l := range v.lanes {
		if l != nil {
			l.failures = failures{}
		}
	}
}

// begin counts a new call, and scales the tally down so that it covers only recent calls. running is the number of
// calls in flight at the provider, and perSecond is their recent rate.
func (f *failures) begin(running int, perSecond float64) {
	if f.failing && running <= f.limit { // a success at this low load does not show that the provider has recovered
		return
	}
	window := max(failureWindow, perSecond) + float64(running)
	f.calls++
	if f.calls > window {
		f.tally = f.times(window / f.calls)
	}
}

// add records the failure of a call, and updates limit. others is the number of calls that were in flight at the
// provider when the call began.
func (f *failures) add(others int) {
	switch {
	case f.failed < 1: // no recent failure
		f.limit = others
	case !f.failing:
		f.limit = min(others, 2*f.limit+1)
	case others < f.limit:
		f.limit = others - others/4
	}
	f.failed++
	f.calls = max(f.calls, f.failed)
	f.streak++
	// A long streak at a provider that rarely failed before means that it has just broken, so its earlier successes
	// are dropped. With more earlier failures, a streak can be chance.
	if f.streak == longStreak && f.failed < 1.5*longStreak {
		f.tally = tally{longStreak, longStreak}
	}
}

// noteOutcome updates the failure rates after a call.
func (p *Policy) noteOutcome(now time.Time, c *Call, o Outcome) {
	v, m := c.provider, c.method
	f := &v.lane(m).failures
	switch {
	case o == Unsent, o == Canceled:
		return
	case o == BackendDown: // the breaker suffices, and a failure rate would outlast the recovery
		v.usage.fail()
		return
	case o < TimedOut && (o != Unanswered || !m.streams()):
		// The call did not fail. An unanswered tunnel counts as a failure only if the method's tunnels usually get a reply.
		f.streak, v.errors = 0, 0
		return
	case o != TimedOut: // a long poll can time out while all other methods work
		v.errors++
	}

	if !f.failing {
		p.forgive(m, v.Tier)
	}
	v.usage.fail()
	f.add(c.others)
	p.compareFailures(m)

	if f.failing {
		v.brokenUntil = now.Add(firstPause)
	} else if !v.breaker.ejected() {
		// Only calls to other providers can show whether the requests are at fault.
		// If a whole group fails, finding that out takes about 10 failures if all calls fail, 100 at a rate of 30%,
		// and several hundred at 15%. Beside healthy providers in the same group, a few failures are enough.
		m.doubt = min(2, m.doubt+max(minDoubt, f.rate()/2))
		if f.streak == longStreak {
			p.widen(now, p.width+1)
		}
	}
}

// forgive is called when a call has failed in a tier. It weakens the evidence against the providers that have no call
// of the method in flight, and either are failing or are farther and have failed. The more calls fail at the providers
// in use, the likelier it is that this evidence was chance, and the less a failed probe matters.
func (p *Policy) forgive(m *method, tier int) {
	unused := lists.Filter(p.providers, func(v *Provider) bool {
		f := v.failuresOf(m)
		if f == nil || v.lane(m).running != 0 {
			return false
		}
		fartherAndFailed := v.Tier > tier && f.failed >= 1
		return f.failing || fartherAndFailed
	})
	for _, v := range unused {
		f := v.failuresOf(m)
		f.tally = f.times(1 - forgiveness/float64(len(unused)))
	}
}

// compareFailures marks the providers that fail more calls than the rest of their group, or than another group.
func (p *Policy) compareFailures(m *method) {
	if p.Ordered {
		return
	}

	p.sums = p.sums[:0]
	for _, group := range p.groups {
		p.sums = append(p.sums, m.tallyOf(group))
	}

	for _, v := range p.providers {
		f := v.failuresOf(m)
		if f == nil {
			continue
		}

		counted := !f.failing // tallyOf has left out the failing providers
		f.failing = false
		if f.failed < minFailures || !v.Usable() {
			continue
		}

		for i, others := range p.sums {
			if counted && v.Tier == p.groups[i][0].Tier {
				// Subtract the provider from the sum of its own group.
				others = others.plus(f.times(-1))
			}
			f.failing = f.failing || f.evidence(others) > minEvidence
		}
	}
}

// fadeFailures scales down a method's tallies by the time that has passed, and compares them again. Those of failing
// providers fade quickly, so that these providers soon get another call. It runs at most once per reviewTime.
//
// A provider that keeps failing thus costs about one failed call per second, or one in 20 calls if that is less, but
// at least one in 6 s.
func (p *Policy) fadeFailures(now time.Time, m *method) {
	current := moment{now, m.calls}
	elapsed := now.Sub(m.reviewed.at)
	if elapsed < reviewTime {
		return
	}
	slowFactor := math.Exp(-elapsed.Seconds() / failureMemory.Seconds())
	quickFactor := math.Exp(-current.since(m.reviewed) / penaltyTime)
	m.doubt *= slowFactor
	m.reviewed = current
	for _, v := range p.providers {
		if f := v.failuresOf(m); f != nil && f.failing {
			f.tally = f.times(quickFactor)
		} else if f != nil {
			f.tally = f.times(slowFactor)
		}
	}
	p.compareFailures(m)
}
