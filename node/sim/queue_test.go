package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Events are taken in order of time, and those with the same time in the order in which they were added.
func TestQueueKeepsTheOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var q queue
	var want, got []event
	// Add about two thirds of 5,000 events. They have only 50 different times, so many are simultaneous.
	for i := range 5000 {
		e := event{at: int64(r.IntN(50))}
		if r.IntN(3) > 0 || q.next() == nil {
			q.put(e)
			want = append(want, event{at: e.at, order: uint64(i)})
		}
	}
	for q.next() != nil {
		got = append(got, q.take())
	}
	slices.SortStableFunc(want, func(a, b event) int { return int(a.at - b.at) })
	for i := range want {
		if got[i].at != want[i].at || (i > 0 && !got[i-1].before(&got[i])) {
			t.Fatalf("event %d of %d is at %d, want %d", i, len(want), got[i].at, want[i].at)
		}
	}
	if len(got) != len(want) {
		t.Errorf("took %d events, want %d", len(got), len(want))
	}
}
