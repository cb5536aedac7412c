package liveness

import (
	"math"
	"testing"
	"time"
)

// countLate returns how many of the ages are late under the basic rule (StalenessConfig.Strict), which the tests call plain.
func countLate(ages []HeartbeatAge) int {
	NewStaleness(StalenessConfig{Strict: true, Period: time.Second}).Limit(ages)
	n := 0
	for _, a := range ages {
		if a.Late != a.Suspect || !a.Trusted {
			panic("the basic rule must trust every age and have a single threshold")
		}
		if a.Late {
			n++
		}
	}
	return n
}

// crowd returns n ages, of which k are old and the rest young.
func crowd(n, k int, young, old time.Duration) []HeartbeatAge {
	ages := make([]time.Duration, n)
	for i := range ages {
		ages[i] = young
		if i < k {
			ages[i] = old
		}
	}
	return agesOf(ages...)
}

// One of n ages is at most sqrt(n-1) standard deviations above the mean. The basic rule therefore never detects a failure
// among five or fewer nodes, and with six or more it flags a single outlier, however small.
func TestPlainOneOfFew(t *testing.T) {
	for n := 1; n <= 300; n++ {
		for _, old := range []time.Duration{time.Millisecond, time.Second, time.Hour, 10000 * time.Hour} {
			want := 0
			if n >= 6 {
				want = 1
			}
			if got := countLate(crowd(n, 1, 0, old)); got != want {
				t.Errorf("one of %d at %s: %d found, want %d", n, old, got, want)
			}
		}
	}
}

// A single outlier among n ages is exactly sqrt(n-1) standard deviations above the mean.
func TestPlainLargestDistance(t *testing.T) {
	for n := 2; n <= 300; n++ {
		ages := crowd(n, 1, time.Second, time.Hour)
		b := NewStaleness(StalenessConfig{Strict: true}).Limit(ages)
		z := float64(time.Hour-b.Mean) / float64(b.StdDev)
		if want := math.Sqrt(float64(n - 1)); math.Abs(z-want) > 1e-6 {
			t.Errorf("%d ages: the oldest is %v deviations above the mean, want %v", n, z, want)
		}
	}
}

// If k of n peers fail together, they are sqrt((n-k)/k) standard deviations above the mean. The basic rule therefore never
// detects the failure of a fifth or more, however long it lasts.
func TestPlainManyAtOnce(t *testing.T) {
	for n := 2; n <= 100; n++ {
		for k := 1; k < n; k++ {
			want := 0
			if 5*k < n {
				want = k
			}
			for _, old := range []time.Duration{10 * time.Second, 24 * time.Hour} {
				if got := countLate(crowd(n, k, time.Second, old)); got != want {
					t.Errorf("%d of %d at %s: %d found, want %d", k, n, old, got, want)
				}
			}
		}
	}
}

// The basic rule flags none of a set of evenly spread ages, but about 5% of exponentially distributed ones.
func TestPlainFlagsHealthyPeers(t *testing.T) {
	even, exponential := make([]time.Duration, 100), make([]time.Duration, 100)
	for i := range 100 {
		even[i] = seconds((float64(i) + 0.5) / 100)
		exponential[i] = seconds(-math.Log(1 - (float64(i)+0.5)/100)) // quantiles of the exponential distribution
	}
	if got := countLate(agesOf(even...)); got != 0 {
		t.Errorf("%d of 100 evenly spread ages are late, want 0", got)
	}
	if got := countLate(agesOf(exponential...)); got < 4 || got > 6 {
		t.Errorf("%d of 100 exponential ages are late, want about 5", got)
	}
}

// The basic rule's threshold is the mean plus two population standard deviations, for examples that are easy to verify.
func TestPlainNumbers(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		ages []time.Duration
		want Threshold
	}{
		{nil, Threshold{}},
		{[]time.Duration{5 * s}, Threshold{Limit: 5 * s, Mean: 5 * s, N: 1}},
		{[]time.Duration{s, 3 * s}, Threshold{Limit: 4 * s, Mean: 2 * s, StdDev: s, N: 2}},
		{[]time.Duration{2 * s, 4 * s, 4 * s, 4 * s, 5 * s, 5 * s, 7 * s, 9 * s}, Threshold{Limit: 9 * s, Mean: 5 * s, StdDev: 2 * s, N: 8}},
	} {
		if got := NewStaleness(StalenessConfig{Strict: true}).Limit(agesOf(c.ages...)); got != c.want {
			t.Errorf("Limit(%v) = %+v, want %+v", c.ages, got, c.want)
		}
	}
}
