package balance

import (
	"math"
	"time"
)

const (
	// A method is compared with a farther group after firstComparison calls, and again whenever its calls have
	// doubled, but only if its baseline exceeds the extra RTT by comparisonRatio.
	firstComparison = 32
	comparisonRatio = 4

	// overflowLife is how long after its last call an overflow is still reported.
	overflowLife = 3 * time.Second
)

// nearestThatCan returns the provider for a call. near is the offer of groups[0], whose best provider is the usual
// result. The call goes to a farther group if it would queue for longer than the detour takes, if that group is due
// for a comparison, or if a slow start leaves no capacity for it.
func (p *Policy) nearestThatCan(now time.Time, c *Call, near offer, groups [][]*Provider) *Provider {
	if near.full {
		return p.beyondWindow(now, c, near, groups)
	}
	if v := p.comparison(now, c, near.best, groups); v != nil {
		c.bypassed = near.best
		return v
	}
	if near.delay == 0 || near.best.needsCall(c.method) {
		return near.best
	}

	l := near.queuing.lane(c.method)
	chosen := near
	unloaded := math.Exp(l.baseline.mean)
	chosenSeconds := unloaded + near.delay
	for _, group := range groups[1:] {
		bestCaseSeconds := unloaded + extraRTT(near.queuing, group[0]).Seconds()
		if bestCaseSeconds >= chosenSeconds {
			continue
		}

		if chosen.narrow && p.width < MaxWidth { // the rest of the nearer group comes first
			p.widen(now, p.width+1)
			break
		}
		if chosen.idle != nil || now.Sub(chosen.connecting) < HeadStart {
			break // the chosen group has a provider that is not connected yet
		}

		far := p.offerFarther(now, c, group)
		if far.full {
			continue
		}
		if far.best != nil {
			expected := bestCaseSeconds
			if !far.best.needsCall(c.method) { // one that is warming up must not make its whole group look slow
				expected = max(expected, far.best.lane(c.method).expected(now))
			}
			if expected < chosenSeconds {
				chosen, chosenSeconds = far, expected
			}
		} else if now.Sub(far.connecting) < HeadStart+handshakeRTTs*group[0].RTT {
			break // this group is about to connect, so do not try an even farther one
		}
	}

	if chosen.best != near.best {
		c.bypassed = near.queuing
		l.avoided = now
		p.widen(now, p.width) // keeps the current width for as long as calls overflow
	}
	return chosen.best
}

// offerFarther returns the offer of a farther group. It asks for another connection to the group if the connected
// providers there are busy, or if there are none and no attempt has just begun.
func (p *Policy) offerFarther(now time.Time, c *Call, group []*Provider) offer {
	o := p.offer(now, c, group)
	if o.idle == nil {
		return o
	}
	noneReady := o.best == nil && now.Sub(o.connecting) >= HeadStart
	busy := o.best != nil && (o.best.running > 0 || o.delay > 0)
	if noneReady || busy {
		p.connect(now, o.idle)
		o.connecting = now
	}
	return o
}

// comparison returns a provider beyond the first group if the call should test whether that one fails less
// or responds much sooner than near. Otherwise, it returns nil.
func (p *Policy) comparison(now time.Time, c *Call, near *Provider, groups [][]*Provider) *Provider {
	l := near.lane(c.method)
	timingDue := l.calls >= max(firstComparison, 2*l.compared) && l.baseline.weight > 0 && l.known(now)
	if l.doubt < 1 && !timingDue {
		return nil
	}

	nearTally := l.tallyOf(groups[0])
	for _, group := range groups[1:] {
		farTally := l.tallyOf(group)
		mayFailLess := l.doubt >= 1 && l.failures.failed >= minFailures &&
			(farTally.failed < minFailures || farTally.rate() < nearTally.rate()/2)
		mayBeFaster := timingDue && group[0].RTT > 0 &&
			l.baseline.mean > logOf(near.RTT+comparisonRatio*max(resolution, extraRTT(near, group[0])))
		if !mayFailLess && !mayBeFaster {
			continue
		}

		if o := p.offerFarther(now, c, group); o.best != nil {
			doubtSpent := 1.0
			if nearTally.evidence(farTally) > minEvidence/2.0 {
				// The rates probably differ, so send a few more calls to confirm that.
				doubtSpent /= 4
			}
			l.doubt = max(0, l.doubt-doubtSpent)
			if mayBeFaster {
				l.compared = l.calls
			}
			return o.best
		} else if now.Sub(o.connecting) < MaxHold {
			return nil // the group is still connecting, so a later call makes the comparison
		}
	}

	// No farther group can be compared, so the comparison is no longer due.
	l.doubt = 0
	if timingDue {
		l.compared = l.calls
	}
	return nil
}

// overflow counts the recent calls that went beyond the nearest group.
type overflow struct {
	calls float64
	last  time.Time
	cause Condition
}

// active reports whether a call has overflowed within overflowLife.
func (o overflow) active(now time.Time) bool { return o.cause != "" && now.Sub(o.last) < overflowLife }

// noteOverflow counts a call if the condition of a nearer provider has sent it farther.
func (p *Policy) noteOverflow(now time.Time, c *Call) {
	if p.Ordered {
		return
	}
	if c.provider.Tier == p.providers[0].Tier && p.standby == nil {
		return // no provider is nearer, not even an unhealthy one
	}
	var cause Condition
	if c.bypassed != nil && c.bypassed.Tier == p.providers[0].Tier {
		cause = c.bypassed.condition(now)
		if cause == "" {
			return // nothing is wrong with the nearer provider, so the call is only a comparison
		}
	}
	for _, v := range p.providers {
		if cause == "" && v.Tier < c.provider.Tier {
			cause = v.condition(now)
		}
	}
	if cause != "" {
		p.overflow = overflow{calls: p.overflow.calls + 1, last: now, cause: cause}
	}
}
