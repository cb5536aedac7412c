package latency

import (
	"testing"
	"time"
)

const ms = time.Millisecond

var epoch = time.Unix(1_700_000_000, 0)

// An estimate takes its percentiles by nearest rank, from the latest Kept samples that are positive and recent enough.
func TestEstimateIsByNearestRank(t *testing.T) {
	var s Samples
	if got := s.Estimate(epoch); got != (Estimate{}) {
		t.Fatalf("Estimate without samples = %+v, want zero", got)
	}
	s.Add(epoch, 0)
	s.Add(epoch, -ms)
	if got := s.Estimate(epoch); got.N != 0 {
		t.Fatalf("got %+v, want zero and negative RTTs ignored", got)
	}
	for i := range 5 { // RTTs of 5 ms down to 1 ms
		s.Add(epoch.Add(time.Duration(i)*time.Second), time.Duration(5-i)*ms)
	}
	if got, want := s.Estimate(epoch), (Estimate{N: 5, RTT: ms, Median: 3 * ms, P99: 5 * ms, Spread: 3 * ms / 2}); got != want {
		t.Errorf("five round trips: %+v, want %+v", got, want)
	}
	for i := 6; i <= 20; i++ { // RTTs of 6 to 20 ms, each taken at that many seconds
		s.Add(epoch.Add(time.Duration(i)*time.Second), time.Duration(i)*ms)
	}
	if got, want := s.Estimate(epoch), (Estimate{N: 20, RTT: 4 * ms, Median: 10 * ms, P99: 20 * ms, Spread: 6 * ms}); got != want {
		t.Errorf("twenty round trips: %+v, want %+v", got, want)
	}
	s.Add(epoch.Add(time.Minute), 30*ms) // pushes out the first: 5 ms
	if got := s.Since(epoch); len(got) != Kept || got[0].RTT != 4*ms || got[Kept-1].RTT != 30*ms {
		t.Errorf("Since = %v, want Kept samples from 4ms to 30ms", got)
	}
	if got, want := s.Estimate(epoch.Add(20*time.Second)), (Estimate{N: 2, RTT: 20 * ms, Median: 20 * ms, P99: 30 * ms, Spread: 5 * ms}); got != want {
		t.Errorf("the last two: %+v, want %+v", got, want)
	}
}

// Count, Since and Estimate agree on the number of samples for every cutoff, also after the ring has wrapped around.
func TestCountMatchesSince(t *testing.T) {
	var s Samples
	for i := range 2 * Kept {
		for ago := range Kept + 2 {
			since := epoch.Add(time.Duration(i-ago) * time.Second)
			if got, want := s.Count(since), len(s.Since(since)); got != want || got != s.Estimate(since).N {
				t.Fatalf("after %d samples: Count = %d since %s, want %d, also in Estimate", i, got, since.Sub(epoch), want)
			}
		}
		at := epoch.Add(time.Duration(i) * time.Second)
		s.Add(at, ms)
		if !s.Since(at)[0].At.Equal(at) {
			t.Fatalf("a sample added at %s was returned with time %s", at, s.Since(at)[0].At)
		}
	}
}

// The RTT is the path's RTT even if most samples include a long pause.
func TestPausesDoNotMoveTheDistance(t *testing.T) {
	var s Samples
	for i := range Kept {
		rtt := 10 * ms
		if i%4 != 0 { // three of four round trips wait for a CPU
			rtt = 300 * ms
		}
		s.Add(epoch, rtt)
	}
	if got := s.Estimate(epoch).RTT; got != 10*ms {
		t.Errorf("Distance = %s, want 10ms", got)
	}
}
