package transport

import "time"

// On Windows, [time.Now] advances in steps of up to 15.6 ms, which would make a peer in another region look as near as one
// in the same rack. A stopwatch is precise on every platform.

// A stopwatch is a point in time that can only be compared with another stopwatch.
type stopwatch struct {
	clock   time.Time
	counter time.Duration // of the system's high-resolution counter; zero if clock is precise enough
}

// startStopwatch returns the current reading.
func startStopwatch() stopwatch {
	now := time.Now()

	// Only the virtual clock of testing/synctest lacks a monotonic reading. The counter knows nothing of virtual time.
	if isVirtual := now == now.Round(0); isVirtual { //nolint:staticcheck // Equal would ignore the monotonic reading
		return stopwatch{clock: now}
	}
	return stopwatch{clock: now, counter: readCounter()}
}

// Sub returns the time from earlier to r.
func (r stopwatch) Sub(earlier stopwatch) time.Duration {
	if r.counter == 0 || earlier.counter == 0 {
		return r.clock.Sub(earlier.clock)
	}
	return r.counter - earlier.counter
}

// elapsedSince returns the time that has passed since r.
func elapsedSince(r stopwatch) time.Duration { return startStopwatch().Sub(r) }
