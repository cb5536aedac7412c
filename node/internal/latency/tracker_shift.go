package latency

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Samples that keep contradicting an estimate replace it, because they would take long to outvote it. An idle node takes
// few samples, so it rechecks a peer after the first.
const (
	minShift     = 5 * time.Millisecond // the smallest difference between two RTTs that is not noise
	noiseSpreads = 4                    // multiples of an estimate's spread that still count as noise
	shiftTime    = 2 * time.Minute      // longer than most spells of load

	// A node that has moved sees many RTTs change. It then probes all connected peers, which tells each of them too.
	shiftsOfAMove = 2
)

// A shift is a series of samples that contradict an estimate. The zero value means that the latest sample agreed.
type shift struct {
	since   time.Time
	from    Estimate // the estimate before it
	samples *Samples
	probed  bool // a probe of several samples belongs to it

	// withheld says that the estimate stays as it was meanwhile. Rechecks during a spell of load would outvote it at once.
	withheld bool
}

// contradicts reports whether the lowest of some RTTs is too far from an estimate to be noise.
func contradicts(rtts []time.Duration, estimate Estimate) bool {
	noise := max(estimate.RTT/4, noiseSpreads*estimate.Spread, minShift)
	return (slices.Min(rtts) - estimate.RTT).Abs() > noise
}

// trackShift compares new samples with a settled estimate, and reports whether they must still be added to it.
func (t *Tracker) trackShift(now time.Time, e *view.Entry, estimate Estimate, rtts []time.Duration) (add bool) {
	p := t.path(e.ID)
	if !p.shift.since.IsZero() {
		estimate = p.shift.from
	}
	if !contradicts(rtts, estimate) {
		p.shift = shift{}
		return true
	}

	if p.shift.since.IsZero() {
		slower := slices.Min(rtts) > estimate.RTT // load only adds delay
		rechecked := t.Idle && t.Warm(e.ID) && !t.eitherQuiet(e)
		p.shift = shift{since: now, from: estimate, samples: &Samples{}, withheld: slower && rechecked}
	}
	for _, rtt := range rtts {
		p.shift.samples.Add(now, rtt)
	}
	if len(rtts) >= Enough {
		t.confirmShift(now, p)
	}

	lasted := now.Sub(p.shift.since) >= shiftTime && p.shift.samples.Count(now.Add(-Fresh)) >= Enough
	if !lasted {
		return !p.shift.withheld
	}
	p.samples = *p.shift.samples
	p.sampled = now
	p.shift = shift{}
	t.regroupCorrected(now)
	return false
}

// confirmShift records that a whole probe contradicts an estimate.
func (t *Tracker) confirmShift(now time.Time, p *path) {
	p.shift.probed = true
	t.shifted = now
	if !t.hasMoved(now) && t.shifts() >= shiftsOfAMove {
		t.movedAt = now
	}
}

// hasMoved reports whether the shifts of this node's latest move may still be unsettled.
func (t *Tracker) hasMoved(now time.Time) bool { return now.Sub(t.movedAt) <= 2*shiftTime }

// shifts returns the number of peers whose shifts a probe has confirmed.
func (t *Tracker) shifts() (n int) {
	for _, p := range t.paths {
		if p.shift.probed {
			n++
		}
	}
	return n
}

// mayHaveShifted reports whether a peer is due for a probe that confirms or ends a shift.
func (t *Tracker) mayHaveShifted(now time.Time, p *path) bool {
	switch {
	case !t.Idle && !p.shift.withheld: // it takes enough samples anyway
		return false
	case p.probed.Before(t.movedAt):
		return true
	case p.shift.probed:
		return now.Sub(p.probed) >= shiftTime/3
	}
	return !p.shift.since.IsZero()
}

// steady reports whether no probe has recently contradicted an estimate.
func (t *Tracker) steady(now time.Time) bool { return now.Sub(t.shifted) > steadySpacing }
