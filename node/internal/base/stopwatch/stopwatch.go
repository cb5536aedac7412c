// Package stopwatch times short intervals, such as round trips, precisely on every platform. On Windows, [time.Now]
// advances in steps of up to 15.6 ms, which would make a peer in another region look as near as one in the same rack.
package stopwatch

import "time"

// A Reading is a point in time that can only be compared with another Reading.
type Reading struct {
	clock   time.Time
	counter time.Duration // of the system's high-resolution counter; zero if clock is precise enough
}

// Now returns the current reading.
func Now() Reading {
	now := time.Now()

	// Only the virtual clock of testing/synctest lacks a monotonic reading. The counter knows nothing of virtual time.
	if isVirtual := now == now.Round(0); isVirtual { //nolint:staticcheck // Equal would ignore the monotonic reading
		return Reading{clock: now}
	}
	return Reading{clock: now, counter: readCounter()}
}

// Sub returns the time from earlier to r.
func (r Reading) Sub(earlier Reading) time.Duration {
	if r.counter == 0 || earlier.counter == 0 {
		return r.clock.Sub(earlier.clock)
	}
	return r.counter - earlier.counter
}

// Since returns the time that has passed since r.
func Since(r Reading) time.Duration { return Now().Sub(r) }
