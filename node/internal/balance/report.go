package balance

import (
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Condition says why a provider gets fewer calls than its RTT alone would give it.
type Condition string

// The conditions. The empty one means that nothing holds the provider back.
const (
	Busy        Condition = "busy"        // calls queue there
	Slow        Condition = "slow"        // it responds much later than others or than before, and not because of this caller
	Failing     Condition = "failing"     // it refuses calls, or fails more of them than others
	Unreachable Condition = "unreachable" // the connection to it has failed
	Unhealthy   Condition = "unhealthy"   // it has withdrawn the service
)

// A Report describes where the calls of one balancer go. Recent figures cover about the last ten seconds
// in which there were calls.
type Report struct {
	Providers []ProviderReport // those that have had calls or have a condition, in order of preference
	LastCall  time.Time        // when the latest call began

	// Overflow is the fraction of recent calls that went beyond the nearest group, and Cause is the
	// condition of that group. Both are zero unless calls are overflowing now.
	Overflow float64
	Cause    Condition
}

// A ProviderReport describes one provider as one balancer sees it.
type ProviderReport struct {
	ID              pki.ID
	Condition       Condition
	Running         int           // calls, streams and tunnels in flight
	Calls, Failures uint64        // since the balancer learned of the provider
	Share           float64       // of recent calls, from 0 to 1
	FailureRate     float64       // of its recent calls, from 0 to 1
	ResponseTime    time.Duration // recent mean, including the RTT; zero if no call was timed

	Errors Errors // set by the policy's driver
}

// Errors describes all recent errors of a provider. The policy does not use them, because a request may be at fault.
type Errors struct {
	Rate      float64 // of the calls that have ended, from 0 to 1
	Mostly    bool    // the rate is above one half, and covers enough calls to matter
	Commonest []ErrorCount
}

// An ErrorCount is the number of calls to one method that ended with one status code.
type ErrorCount struct {
	Method, Code string
	Calls        uint64
}

// usageMemory is the time constant with which the recent figures of a report fade.
const usageMemory = 3 * time.Second

// usage holds the figures of one provider for reports.
type usage struct {
	calls, failures uint64
	recent          tally
	timed, seconds  float64
}

func (u *usage) begin() {
	u.calls++
	u.recent.calls++
}

func (u *usage) fail() {
	u.failures++
	u.recent.failed++
}

func (u *usage) observe(took time.Duration) {
	u.timed++
	u.seconds += took.Seconds()
}

// fadeUsage scales down the recent figures of reports by the elapsed time, and clears those that have become
// negligible.
func (p *Policy) fadeUsage(elapsed time.Duration) {
	factor := math.Exp(-min(elapsed, 10*usageMemory).Seconds() / usageMemory.Seconds())
	p.overflow.calls *= factor
	for _, v := range p.providers {
		u := &v.usage
		u.recent = u.recent.times(factor)
		u.timed *= factor
		u.seconds *= factor
		if u.recent.calls+u.recent.failed+u.timed < 1e-4 { // about half a minute after its last call
			*u = usage{calls: u.calls, failures: u.failures}
		}
	}
}

// condition returns why the provider gets fewer calls than its RTT would give it, or "".
func (v *Provider) condition(now time.Time) (c Condition) {
	switch {
	case v.Unhealthy, v.Draining:
		return Unhealthy
	case v.state == Down:
		return Unreachable
	case v.breaker.ejected() || slices.ContainsFunc(v.lanes, func(l *lane) bool {
		return l != nil && l.failures.failing && now.Sub(l.reviewed.at) < overflowLife
	}):
		return Failing
	}

	for _, l := range v.lanes {
		if l == nil {
			continue
		}

		avoided := now.Sub(l.avoided) < overflowLife
		queues := now.Sub(l.queued.at) < overflowLife && l.running > 1 && l.recent.load > l.baseline.load+tolerance
		// If the response time per call in flight is still near the baseline, the load explains the delay.
		avoidedForQueue := avoided && l.queueAge(now) < queueMemory && l.recent.mean-l.recent.load < l.baseline.mean+tolerance
		if queues || avoidedForQueue {
			return Busy
		}
		if avoided {
			c = Slow
		}
	}
	return c
}

// Report describes where calls go now.
func (p *Policy) Report(now time.Time) Report {
	r := Report{LastCall: p.lastCall}
	total := math.SmallestNonzeroFloat64 // never zero, because it is a divisor
	for _, v := range p.providers {
		total += v.usage.recent.calls
	}
	for _, v := range p.providers {
		u := v.usage
		one := ProviderReport{
			ID: v.ID, Condition: v.condition(now), Running: v.running, Calls: u.calls, Failures: u.failures,
			Share: u.recent.calls / total, FailureRate: u.recent.rate(),
		}
		if u.timed > 0 {
			one.ResponseTime = time.Duration(u.seconds / u.timed * float64(time.Second))
		}
		if one.Calls > 0 || one.Condition != "" {
			r.Providers = append(r.Providers, one)
		}
	}
	if p.overflow.active(now) {
		r.Overflow, r.Cause = min(1, p.overflow.calls/total), p.overflow.cause
	}
	return r
}
