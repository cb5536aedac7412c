package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A peer without enough samples of its own gets the pace that is common among the other peers, or its declared interval if
// that is longer.
func TestCommonPace(t *testing.T) {
	d := NewStaleness(DefaultConfig())
	newcomer := pki.ID{0xff}
	// expectPace checks the newcomer's pace, given the interval that it declares.
	expectPace := func(declared, want time.Duration) {
		t.Helper()
		if got := d.Own(newcomer, declared); got != want {
			t.Errorf("Own = %s, want %s", got, want)
		}
	}
	for i := range commonSamples/2 - 1 {
		d.Completed(pki.ID{byte(i)}, 4*time.Second)
	}
	expectPace(time.Second, time.Second) // too few samples for a common pace
	d.Completed(pki.ID{0xfe}, 4*time.Second)
	expectPace(time.Second, 4*time.Second) // the ring is half full
	expectPace(0, 4*time.Second)
	expectPace(time.Minute, time.Minute)
	for i := range commonSamples {
		d.Completed(pki.ID{byte(i)}, 2*time.Second) // the common pace gets faster
	}
	expectPace(time.Second, 2*time.Second)
	for range minPaceSamples {
		d.Completed(newcomer, time.Second)
	}
	expectPace(time.Minute, time.Second) // it now has its own pace
	for range commonSamples/2 - 1 {
		d.Completed(pki.ID{1}, time.Hour) // outliers, fewer than half of the samples
	}
	d.Forget(newcomer) // so that the common pace applies again
	expectPace(time.Second, 2*time.Second)
}
