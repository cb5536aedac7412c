// Package latency owns a node's round-trip times, latency groups and virtual query order. A [Tracker] decides which peers
// to measure and when, a [Grouping] clusters them, and [QueryOrder] alternates between distant and nearby groups.
//
// The package is part of the state machine, so it must not perform I/O or read a clock. It reads the view but must
// not modify it.
package latency

import (
	"slices"
	"time"
)

const (
	// Kept is the number of RTT samples stored per peer.
	Kept = 20
	// Fresh is how long a sample stays valid if peers are measured more often than that.
	Fresh = 5 * time.Minute
	// Enough is the number of samples that an estimate needs to affect the partition. An estimate
	// from fewer is provisional.
	Enough = 3
	// MinTolerance is the variation that scheduling causes in any RTT, even on an idle machine.
	MinTolerance = time.Millisecond
)

// A Sample is one RTT measurement.
type Sample struct {
	At  time.Time
	RTT time.Duration
}

// Samples holds the latest Kept samples of one peer. The zero value is empty.
type Samples struct {
	began   time.Time // time of the first sample
	ring    [Kept]sample
	next, n uint8
}

// A sample is a Sample in half the memory, because a node stores thousands.
type sample struct {
	at  time.Duration // since began
	rtt time.Duration
}

// Add records a sample, replacing the oldest if s is full. It ignores an RTT that is not positive.
func (s *Samples) Add(at time.Time, rtt time.Duration) {
	if rtt <= 0 {
		return
	}
	if s.n == 0 {
		s.began = at
	}
	s.ring[s.next] = sample{at.Sub(s.began), rtt}
	s.next = (s.next + 1) % Kept
	s.n = min(s.n+1, Kept)
}

// Since returns the samples taken at or after t, oldest first.
func (s *Samples) Since(t time.Time) []Sample {
	out := make([]Sample, 0, s.n)
	for i := range s.n {
		if one := s.ring[(s.next-s.n+i+Kept)%Kept]; one.at >= t.Sub(s.began) {
			out = append(out, Sample{At: s.began.Add(one.at), RTT: one.rtt})
		}
	}
	return out
}

// Count returns the number of samples taken at or after since.
func (s *Samples) Count(since time.Time) (n int) {
	after := since.Sub(s.began)
	for _, one := range s.ring[:s.n] {
		if one.at >= after {
			n++
		}
	}
	return n
}

// An Estimate summarizes the round trips to a peer. RTT is the 20th percentile, which reflects the
// network path and is unaffected by pauses at either end. Median and P99 also reflect load.
type Estimate struct {
	N      int // number of samples
	RTT    time.Duration
	Median time.Duration
	P99    time.Duration
	Spread time.Duration // half the range from the 20th to the 80th percentile

	offset time.Duration // WaitingOf the peers that it is compared with
}

// Estimate summarizes the samples taken at or after since.
func (s *Samples) Estimate(since time.Time) Estimate {
	var sorted [Kept]time.Duration
	n := 0
	after := since.Sub(s.began)
	for _, one := range s.ring[:s.n] {
		if one.at >= after {
			sorted[n] = one.rtt
			n++
		}
	}
	return summarize(sorted[:n])
}

// EstimateOf summarizes the given RTTs.
func EstimateOf(rtts []time.Duration) Estimate { return summarize(slices.Clone(rtts)) }

// summarize sorts rtts in place, and returns their estimate.
func summarize(rtts []time.Duration) Estimate {
	if len(rtts) == 0 {
		return Estimate{}
	}
	slices.Sort(rtts)
	e := Estimate{N: len(rtts), RTT: rank(rtts, 20), Median: rank(rtts, 50), P99: rank(rtts, 99)}
	e.Spread = (rank(rtts, 80) - e.RTT) / 2
	return e
}

// Tolerance returns the variation of the RTTs that is too small to affect the groups.
func (e Estimate) Tolerance() time.Duration { return max(e.RTT/10, MinTolerance) }

// Steady reports whether the samples vary by no more than the tolerance.
func (e Estimate) Steady() bool { return e.Spread <= e.Tolerance() }

// rank returns a percentile of sorted values, by the nearest-rank method.
func rank(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)*percent+99)/100-1]
}
