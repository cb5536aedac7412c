package distance

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// While idle members measure each other for the first time, their handshakes together stay below a fixed rate, until
// each is as slow as a node that is not idle.
func TestIdleProbesSlowDownInALargeView(t *testing.T) {
	for peers, want := range map[int]time.Duration{maxKeptOpen + 1: idleSpacing, 100: 4 * time.Second, 250: firstSpacing} {
		tracker := Tracker{Idle: true, roundRobin: peers}
		if got := tracker.spacing(time.Time{}, &view.Entry{Contact: &view.Contact{}}, true); got != want {
			t.Errorf("with %d peers: got a spacing of %s, want %s", peers, got, want)
		}
	}
}
