package view

import (
	"slices"
	"testing"
	"time"
)

// An entry's usual gossip delay, solicited.median, is the median of the latest claimsKept claimed ages for which Relied was
// called.
func TestUsualDelayIsMedianOfClaimedAges(t *testing.T) {
	for seed := range uint64(20) {
		r := seeded(seed)
		var e Entry
		var all []time.Duration
		for range 50 {
			e.heartbeats.claimed = time.Duration(r.IntN(12))
			e.Relied()
			all = append(all, e.heartbeats.claimed)
			latest := slices.Sorted(slices.Values(all[max(0, len(all)-claimsKept):]))
			if want := latest[len(latest)/2]; e.heartbeats.solicited.median != want {
				t.Fatalf("seed %d: got median %d of %v, want %d", seed, e.heartbeats.solicited.median, latest, want)
			}
		}
	}
}
