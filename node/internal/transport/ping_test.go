package transport

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The responder measures a caller's RTT from a response to the next ping that echoes its number. A missing, wrong or old
// number gives no sample, so a caller cannot appear closer than it is.
func TestPingsMeasureCallerRTT(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var p pings
		var measured []time.Duration
		// ping waits for the given time, and then receives a ping that echoes echo and is answered with number.
		ping := func(after time.Duration, echo, number uint64) {
			advance(after)
			if rtts := p.next(startStopwatch(), echo, number); rtts != nil {
				measured = append(measured, rtts...)
				if len(rtts) != latency.Enough {
					t.Errorf("got a batch of %d RTTs, want %d", len(rtts), latency.Enough)
				}
			}
		}
		// Each ping after the first echoes the previous response's number, so each delay is a sample.
		ping(0, 0, 11)
		ping(5*time.Millisecond, 11, 12)
		ping(6*time.Millisecond, 12, 13)
		ping(7*time.Millisecond, 13, 14)
		if want := []time.Duration{5 * time.Millisecond, 6 * time.Millisecond, 7 * time.Millisecond}; !slices.Equal(measured, want) {
			t.Fatalf("got RTTs %v, want %v", measured, want)
		}
		// Wrong echoes keep restarting the measurement, so it never collects enough samples.
		measured = nil
		for number := uint64(20); number < 40; number += 4 {
			ping(time.Millisecond, 0, number)
			ping(time.Millisecond, number, number+1)
			ping(time.Millisecond, number, number+2)   // echoes an older number
			ping(time.Millisecond, number+9, number+3) // echoes an invented number
		}
		if measured != nil {
			t.Errorf("got RTTs %v from pings with wrong echoes, want none", measured)
		}
	})
}
