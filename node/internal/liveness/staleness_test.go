package liveness

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// id returns the ID of peer i.
func id(i int) (id pki.ID) {
	binary.BigEndian.PutUint64(id[:], uint64(i)*0x9e3779b97f4a7c15)
	return id
}

// agesOf returns the given ages for peers 1, 2, ..., which all declare a period of one second.
func agesOf(ages ...time.Duration) []HeartbeatAge {
	var out []HeartbeatAge
	for i, a := range ages {
		out = append(out, HeartbeatAge{ID: id(i + 1), Age: a, Period: time.Second})
	}
	return out
}

// teach records rounds samples for each of the peers 1 to n. draw returns each sample.
func teach(d *Staleness, n, rounds int, draw func(peer int) time.Duration) {
	for range rounds {
		for p := 1; p <= n; p++ {
			d.Completed(id(p), draw(p))
		}
	}
}

// jitter returns a function that draws durations between 0.9 and 1.1 seconds.
func jitter(random *rand.Rand) func(int) time.Duration {
	return func(int) time.Duration {
		return time.Second + time.Duration((random.Float64()-0.5)*0.2*float64(time.Second))
	}
}

// seconds converts a number of seconds to a Duration.
func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// A peer's pace, its typical heartbeat interval, is the median of its latest samples.
func TestPaceIsMedianOfLatestSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		var p pace
		var all []time.Duration
		for range 1 + random.IntN(100) {
			age := time.Duration(random.IntN(20)) * 500 * time.Millisecond // exact in binary, and often equal
			p.addSample(age, 1000)                                         // a quota that keeps every ratio
			all = append(all, age)
		}
		last := slices.Sorted(slices.Values(all[max(0, len(all)-paceSamples):]))
		if want := max(minPace, last[len(last)/2]); p.own != want {
			t.Fatalf("%v: pace %s, want %s", all, p.own, want)
		}
		if p.settled() != (len(all) >= minPaceSamples) {
			t.Fatalf("%d samples: settled = %v, want true from minPaceSamples on", len(all), p.settled())
		}
		if want := max(0, len(all)-minPaceSamples); len(p.list) != want {
			t.Fatalf("%d samples: got %d ratios, want %d", len(all), len(p.list), want)
		}
	}
}

// Own returns the declared or default interval until there are enough samples, and never less than minPace.
func TestOwnPace(t *testing.T) {
	d := NewStaleness(StalenessConfig{Period: 3 * time.Second})
	expectPace := func(declared, want time.Duration) {
		t.Helper()
		if got := d.Own(id(1), declared); got != want {
			t.Errorf("own pace %s, want %s", got, want)
		}
	}
	expectPace(0, 3*time.Second) // Config.Period replaces a missing or negative declaration
	expectPace(-time.Second, 3*time.Second)
	expectPace(time.Second, time.Second)
	expectPace(time.Nanosecond, minPace)

	// The measured 2 s apply from the last of minPaceSamples on, until the peer is forgotten.
	teach(d, 1, minPaceSamples-1, func(int) time.Duration { return 2 * time.Second })
	expectPace(time.Second, time.Second)
	teach(d, 1, 1, func(int) time.Duration { return 2 * time.Second })
	expectPace(time.Second, 2*time.Second)
	d.Forget(id(1))
	expectPace(time.Second, time.Second)

	// Even negative samples yield minPace.
	teach(d, 1, minPaceSamples, func(int) time.Duration { return -time.Hour })
	expectPace(time.Second, minPace)
}

// The tolerance factor (Stretch) is 1.25 times the largest ratio of an age to its peer's pace. The peer with the largest
// ratio is ignored, and the result stays between 1.5 and 20.
func TestToleranceFactorFollowsLargestRatio(t *testing.T) {
	const n = 9
	d := NewStaleness(DefaultConfig())
	oneSecond := func(int) time.Duration { return time.Second }
	expectStretch := func(want float64) {
		t.Helper()
		if got := d.Limit(nil).Stretch; math.Abs(got-want) > 1e-6 {
			t.Errorf("stretch %v, want %v", got, want)
		}
	}
	expectStretch(5) // initialTolerance
	teach(d, n, minPaceSamples+7, oneSecond)
	expectStretch(5) // only 56 ratios without the ignored peer, so still the initial value
	teach(d, n, 1, oneSecond)
	expectStretch(1.5) // 1.25 is raised to the minimum
	d.Completed(id(1), 10*time.Second)
	expectStretch(1.5) // one peer is ignored
	d.Completed(id(2), 2*time.Second)
	expectStretch(2.5) // 1.25 times peer 2's ratio of 2
	d.Completed(id(2), 4*time.Second)
	expectStretch(5)
	d.Completed(id(1), 100*time.Second)
	expectStretch(5) // peer 1 is still the ignored one
	d.Completed(id(3), 100*time.Second)
	expectStretch(20) // the maximum
	d.Forget(id(1))
	expectStretch(5) // peer 3 is now the ignored one
	teach(d, n, maxRatios/7, oneSecond)
	expectStretch(1.5) // the slow samples have been displaced
}

// With a single peer, that peer's largest ratio sets the tolerance factor: a ratio of 4 yields 1.25 x 4 = 5.
func TestOnlyPeerIsNotIgnored(t *testing.T) {
	d := NewStaleness(DefaultConfig())
	teach(d, 1, minPaceSamples+minRatios, func(int) time.Duration { return time.Second })
	d.Completed(id(1), 4*time.Second)
	if got := d.Limit(nil).Stretch; got != 5 {
		t.Errorf("stretch %v, want 5", got)
	}
	d.Completed(id(1), time.Second) // a normal sample does not lower the largest ratio
	if d.peers[0].top != 4 {
		t.Errorf("largest ratio = %v, want 4", d.peers[0].top)
	}
}

// A peer with a thousand times as many heartbeats does not displace the ratios of the others.
func TestFrequentPeerDoesNotDisplaceOthersRatios(t *testing.T) {
	const n = 10
	d := NewStaleness(DefaultConfig())
	random := rand.New(rand.NewPCG(1, 0))
	draw := jitter(random)
	for range 100 {
		teach(d, n, 1, draw)
		for range 1000 {
			d.Completed(id(n+1), 10*time.Millisecond)
		}
	}
	total := 0
	for i, p := range d.peers {
		total += len(p.list)
		if len(p.list) < 90 { // each of the 11 peers has a quota of maxRatios/11 = 93
			t.Errorf("peer %d has %d ratios left, want at least 90", i+1, len(p.list))
		}
	}
	if total > maxRatios {
		t.Errorf("%d ratios are stored, want at most %d", total, maxRatios)
	}
}

// Peers are sampled and forgotten at random, and peer p always has an interval of p seconds. In the end, each remembered
// peer still has its own pace, and a forgotten one has its declared interval of a minute.
func TestForgetLeavesTheOthers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	d := NewStaleness(DefaultConfig())
	own := map[int]time.Duration{}
	for range 2000 {
		p := 1 + random.IntN(50)
		if random.IntN(3) == 0 {
			d.Forget(id(p))
			delete(own, p)
			continue
		}
		own[p] = time.Duration(p) * time.Second
		for range minPaceSamples {
			d.Completed(id(p), own[p])
		}
	}
	if len(d.peers) != len(own) || len(d.index) != len(own) {
		t.Fatalf("got %d peers and %d index entries, want %d", len(d.peers), len(d.index), len(own))
	}
	for p := 1; p <= 50; p++ {
		want, known := own[p]
		if !known {
			want = time.Minute
		}
		if got := d.Own(id(p), time.Minute); got != want {
			t.Errorf("peer %d: own pace %s, want %s", p, got, want)
		}
	}
}

// nth returns the element that sorting would put at index k, also among duplicates.
func TestNth(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 2000 {
		s := make([]int, 1+random.IntN(40))
		for i := range s {
			s[i] = random.IntN(1 + random.IntN(50))
		}
		k, sorted := random.IntN(len(s)), slices.Sorted(slices.Values(s))
		if got := nth(slices.Clone(s), k); got != sorted[k] {
			t.Fatalf("nth(%v) = %d for k = %d, want %d", s, got, k, sorted[k])
		}
	}
}

func BenchmarkLimit(b *testing.B) {
	for _, n := range []int{16, 256} {
		for _, dead := range []int{0, n / 2} {
			b.Run(fmt.Sprintf("%d/%d", n, dead), func(b *testing.B) {
				random := rand.New(rand.NewPCG(1, 0))
				d := NewStaleness(DefaultConfig())
				draw := jitter(random)
				teach(d, n, 50, draw)
				ages := make([]HeartbeatAge, n)
				for i := range ages {
					ages[i] = HeartbeatAge{ID: id(i + 1), Age: time.Duration(random.Int64N(int64(time.Second))), Period: time.Second}
					if i < dead {
						ages[i].Age += 20 * time.Second
					}
				}
				b.ReportAllocs()
				for b.Loop() {
					for p := range n / 5 { // the samples that arrive between two checks
						d.Completed(id(p+1), draw(p))
					}
					d.Limit(ages)
				}
			})
		}
	}
}

func BenchmarkCompleted(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 0))
	d := NewStaleness(DefaultConfig())
	draw := jitter(random)
	teach(d, 256, 50, draw)
	ids := make([]pki.ID, 256)
	for i := range ids {
		ids[i] = id(i + 1)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		d.Completed(ids[i%256], draw(0))
	}
}

// DefaultConfig returns settings for a node that produces a heartbeat every second.
func DefaultConfig() StalenessConfig {
	return StalenessConfig{Period: time.Second, Least: 500 * time.Millisecond}
}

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
