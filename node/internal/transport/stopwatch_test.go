package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

// An interval that begins and ends within one step of the clock still has its length.
func TestCounterTakesPrecedenceOverTheClock(t *testing.T) {
	const rtt = 200 * time.Microsecond
	now := time.Now()
	began := stopwatch{clock: now, counter: time.Hour}
	ended := stopwatch{clock: now, counter: time.Hour + rtt}
	if got := ended.Sub(began); got != rtt {
		t.Errorf("got an interval of %v, want %v", got, rtt)
	}
}

// Go's clock on Windows never advances by less than half a millisecond. A busy machine can only lengthen some of the
// steps that the test sees.
func TestResolution(t *testing.T) {
	const want = 100 * time.Microsecond
	smallest := time.Hour
	for range 200 {
		began := startStopwatch()
		step := elapsedSince(began)
		for step == 0 {
			step = elapsedSince(began)
		}
		smallest = min(smallest, step)
	}
	if smallest < 0 || smallest > want {
		t.Errorf("the smallest step is %v, want at most %v", smallest, want)
	}
}

func TestAgreesWithTheClock(t *testing.T) {
	const clockStep = 20 * time.Millisecond
	outer := time.Now()
	began := startStopwatch()
	time.Sleep(3 * clockStep)
	got := elapsedSince(began)
	atMost := time.Since(outer) + clockStep
	if got < 2*clockStep || got > atMost {
		t.Errorf("a sleep of %v took %v, want %v to %v", 3*clockStep, got, 2*clockStep, atMost)
	}
}

func TestFollowsVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := startStopwatch()
		time.Sleep(time.Minute)
		if got := elapsedSince(began); got != time.Minute {
			t.Errorf("a virtual minute took %v", got)
		}
	})
}
