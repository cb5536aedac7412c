package liveness

import (
	"math"
	"testing"
	"time"
)

// A silent peer is revived by one new heartbeat, and a stalled peer by two.
func TestReturn(t *testing.T) {
	start := time.Unix(1e9, 0)
	for _, c := range []struct {
		reason     DeathReason
		heartbeats int
	}{{Silent, 1}, {Stalled, 2}} {
		var p FailureHistory
		p.Fell(start, start, c.reason, time.Second)
		for heartbeat := 1; heartbeat <= c.heartbeats; heartbeat++ {
			if got := p.Returns(start); got != (heartbeat == c.heartbeats) {
				t.Errorf("%s: Returns at heartbeat %d = %v, want true only at heartbeat %d", c.reason, heartbeat, got, c.heartbeats)
			}
		}
		if p.Held(start) || !p.Returns(start) {
			t.Errorf("%s: the peer is held back after a single failure", c.reason)
		}
	}
}

// A peer that fails three times within the flap window stays dead until its penalty has decayed.
func TestThirdFailureDelaysReturn(t *testing.T) {
	start := time.Unix(1e9, 0)
	for _, c := range []struct {
		own      time.Duration // the peer's interval; the half-life is twice that, but at least 10 s
		failures []float64     // seconds
		waiting  float64       // seconds after the last, rounded up
	}{
		{time.Second, []float64{0}, 0},
		{time.Second, []float64{0, 1}, 0},
		{time.Second, []float64{0, 0.1, 0.2}, 26}, // a penalty of 3 takes 2.6 half-lives to decay to 0.5
		{time.Second, []float64{0, 30, 60}, 12},
		{time.Second, []float64{0, 30, 61}, 0}, // the first failure is just outside the window of six half-lives
		{time.Second, []float64{0, 30, 61, 70}, 17},
		{10 * time.Millisecond, []float64{0, 30, 60}, 12},
		{10 * time.Second, []float64{0, 60, 120}, 24},
		{10 * time.Second, []float64{0, 60, 121}, 0},
		{time.Second, []float64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, 40}, // maxPenalty limits the wait
	} {
		var p FailureHistory
		var last time.Time
		for _, f := range c.failures {
			last = start.Add(seconds(f))
			p.Fell(last, last, Silent, c.own)
		}
		wait := max(0, p.until.Sub(last))
		if got := math.Ceil(wait.Seconds()); got != c.waiting {
			t.Errorf("failures at %v: the peer waits %s, want %vs", c.failures, wait, c.waiting)
		}
		if wait > 0 && (p.Returns(last.Add(wait-1)) || !p.Held(last.Add(wait-1))) {
			t.Errorf("failures at %v: the peer returned before its wait was over", c.failures)
		}
		if p.Held(last.Add(wait)) || !p.Returns(last.Add(wait)) {
			t.Errorf("failures at %v: the peer is held back after its wait", c.failures)
		}
	}
}

// A peer that is suspended for three seconds out of every four stays dead from its third failure on.
func TestRepeatedlySuspendedPeerStaysDead(t *testing.T) {
	var p FailureHistory
	now := time.Unix(1e9, 0)
	for turn := range 100 {
		p.Fell(now, now, Silent, time.Second)
		now = now.Add(3 * time.Second)
		if alive := p.Returns(now); alive != (turn < 2) {
			t.Errorf("cycle %d: Returns = %v, want true only in the first two", turn, alive)
		}
		now = now.Add(time.Second)
	}
	if wait := p.until.Sub(now); wait > 4*minHalfLife {
		t.Errorf("after recovering, the peer waits another %s, want at most %s", wait, 4*minHalfLife)
	}
}

// A flapping peer with the largest possible interval gets a long wait, not one that overflows into the past.
func TestHugeIntervalDoesNotOverflowWait(t *testing.T) {
	var p FailureHistory
	now := time.Unix(1e9, 0)
	for range 5 {
		now = now.Add(time.Second)
		p.Fell(now, now, Stalled, math.MaxInt64)
	}
	if !p.Held(now.Add(time.Hour)) {
		t.Error("Held = false an hour after flapping, want true")
	}
}

// If a peer has produced no heartbeat since it failed, further verdicts count as the same failure, even if delayed
// heartbeats revived it in between.
func TestFailuresWithoutProgressCountOnce(t *testing.T) {
	var p FailureHistory
	made := time.Unix(1e9, 0)
	for i := range 10 {
		now := made.Add(time.Duration(i+1) * time.Second)
		p.Fell(now, made, Silent, time.Second)
		if p.Held(now) || !p.Returns(now) {
			t.Fatalf("the peer is held back after %d verdicts for one outage", i+1)
		}
	}
}
