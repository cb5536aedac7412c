package liveness

import (
	"math"
	"time"
)

const (
	halfLifePaces = 2                // half-life of the penalty, in heartbeat intervals of the peer
	minHalfLife   = 10 * time.Second // so that a peer with a short interval is not forgiven at once
	flapWindow    = 6                // a third failure within this many half-lives is flapping
	reusePenalty  = 0.5              // penalty at which a flapping peer may return
	maxPenalty    = 8.0              // limits the wait to 4 half-lives
)

// A DeathReason is why a peer was declared dead.
type DeathReason uint8

const (
	// Silent means that the peer did not answer. One newer heartbeat revives it.
	Silent DeathReason = iota
	// Stalled means that the peer answered but made no progress. Two newer heartbeats revive it.
	Stalled
)

// String returns the name used in text and JSON output.
func (r DeathReason) String() string {
	if r == Stalled {
		return "stalled"
	}
	return "silent"
}

// A FailureHistory is a peer's failure history, which decides when the peer may be considered alive again.
// The zero value is a peer that has never failed.
//
// Each failure adds 1 to a penalty that decays exponentially. A peer that fails for the third time
// within flapWindow must wait for the penalty to decay. A peer that is repeatedly suspended and
// resumed therefore stays dead, but one that crashed twice returns at once.
type FailureHistory struct {
	failures [2]time.Time // the latest failures, newest first
	penalty  float64      // as of the latest failure
	until    time.Time    // the peer stays dead until then
	want     uint8        // newer heartbeats needed to revive it
}

// Fell records that the peer was declared dead. made is when its latest heartbeat was produced, and
// own is its typical interval. If it has produced no heartbeat since its last failure, no new
// failure is counted, because delayed heartbeats only made it appear to return.
func (p *FailureHistory) Fell(now, made time.Time, reason DeathReason, own time.Duration) {
	p.want = 1
	if reason == Stalled {
		p.want = 2
	}
	if !p.failures[0].IsZero() && !made.After(p.failures[0]) {
		return
	}
	// The inner min prevents an overflow.
	halfLife := max(minHalfLife, halfLifePaces*min(own, math.MaxInt64/halfLifePaces))
	p.penalty = min(maxPenalty, 1+p.penalty*math.Exp2(-float64(now.Sub(p.failures[0]))/float64(halfLife)))
	// If this is the third failure within the window, the peer waits until the penalty has decayed to
	// reusePenalty.
	if secondLatest := p.failures[1]; !secondLatest.IsZero() && float64(now.Sub(secondLatest)) <= flapWindow*float64(halfLife) {
		p.until = now.Add(times(halfLife, math.Log2(p.penalty/reusePenalty)))
	}
	p.failures = [2]time.Time{now, p.failures[0]}
}

// Returns records a newer heartbeat from a dead peer, and reports whether the peer is alive again.
func (p *FailureHistory) Returns(now time.Time) bool {
	if p.want > 0 {
		p.want--
	}
	return p.want == 0 && !p.Held(now)
}

// Held reports whether the peer must stay dead, despite new heartbeats, because it is flapping.
func (p *FailureHistory) Held(now time.Time) bool { return now.Before(p.until) }

// HeldFor returns how much longer the peer is held, or 0.
func (p *FailureHistory) HeldFor(now time.Time) time.Duration {
	if !p.Held(now) {
		return 0
	}
	return p.until.Sub(now)
}
