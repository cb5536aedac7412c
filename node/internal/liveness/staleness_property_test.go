package liveness

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// learned returns a detector with 80 samples from draw for each of the peers 1 to n-1, and random ages below one second for
// the observer, which is node 0, and those peers.
func learned(n int, random *rand.Rand, draw func(int) time.Duration) (*Staleness, []HeartbeatAge) {
	d := NewStaleness(DefaultConfig())
	teach(d, n-1, 80, draw)
	ages := make([]HeartbeatAge, n)
	for i := range ages {
		ages[i] = HeartbeatAge{ID: id(i), Age: time.Duration(random.Int64N(int64(time.Second))), Period: time.Second}
	}
	return d, ages
}

// Any number of peers fail together, in networks of 2 to 40 nodes. Each becomes suspect once its age exceeds both
// thresholds, and no live peer ever does.
func TestAnyNumberOfDeadIsFound(t *testing.T) {
	testenv.Long(t)
	random := rand.New(rand.NewPCG(1, 0))
	for n := 2; n <= 40; n++ {
		for k := 1; k < n; k++ {
			d, ages := learned(n, random, jitter(random))
			ageAtCrash := make([]time.Duration, n)
			for i := range ageAtCrash {
				ageAtCrash[i] = ages[i].Age
			}
			// The last k nodes are dead, so their ages grow. The others keep ages below 1.1 s.
			for sinceCrash := time.Duration(0); sinceCrash <= time.Hour; sinceCrash = sinceCrash*5/4 + 100*time.Millisecond {
				for i := range ages {
					ages[i].Age = time.Duration(random.Int64N(int64(1100 * time.Millisecond)))
					if i >= n-k {
						ages[i].Age = ageAtCrash[i] + sinceCrash
					}
				}
				b := d.Limit(ages)
				for i, a := range ages {
					dead := i >= n-k
					falseAlarm := !dead && a.Suspect
					missed := dead && !a.Suspect && a.Age > max(b.Limit, times(a.Interval, b.Stretch))
					if falseAlarm || missed {
						t.Fatalf("%d of %d dead for %s: peer %d with age %s has the wrong Suspect = %v under %+v",
							k, n, sinceCrash, i, a.Age, a.Suspect, b)
					}
				}
				// While their ages cross the floor, the dead peers can still raise the threshold for a second or two.
				if sinceCrash > 2*time.Second && b.Limit > 1800*time.Millisecond {
					t.Fatalf("%d of %d peers dead for %s raised the threshold above 1.8s: %+v", k, n, sinceCrash, b)
				}
			}
		}
	}
}

// The results do not depend on the order of the ages or of the samples.
func TestOrderChangesNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 50 {
		n := 2 + random.IntN(60)
		paces := make([]time.Duration, n)
		for i := range paces {
			paces[i] = seconds(random.ExpFloat64())
		}
		// build returns a detector and ages from the same data each time, but with the peers in a new random order.
		build := func() (*Staleness, []HeartbeatAge) {
			d, ages := NewStaleness(DefaultConfig()), []HeartbeatAge(nil)
			for i := range 60 {
				for _, p := range random.Perm(n) {
					d.Completed(id(p), paces[(p+i)%n])
				}
			}
			for _, p := range random.Perm(n) {
				ages = append(ages, HeartbeatAge{ID: id(p), Age: paces[p] * 3})
			}
			return d, ages
		}
		d, ages := build()
		want := d.Limit(ages)
		wantAges := map[pki.ID]HeartbeatAge{}
		for _, a := range ages {
			wantAges[a.ID] = a
		}
		d, ages = build()
		got := d.Limit(ages)
		// Rounding may change the figures by a few nanoseconds.
		beyondRounding := (got.Mean-want.Mean).Abs() > 1 || (got.StdDev-want.StdDev).Abs() > 1 || (got.Limit-want.Limit).Abs() > 4
		if beyondRounding || got.N != want.N || got.Stretch != want.Stretch {
			t.Errorf("the threshold changed with the order, from %+v to %+v", want, got)
		}
		for _, a := range ages {
			if w := wantAges[a.ID]; a != w {
				t.Errorf("a peer's result changed with the order, from %+v to %+v", w, a)
			}
		}
	}
}

// Scaling all times by one factor scales the threshold and changes no verdict.
func TestScaleChangesNoVerdict(t *testing.T) {
	for _, factor := range []float64{1.0 / 64, 0.5, 2, 1024} {
		random := rand.New(rand.NewPCG(1, 0))
		scale := func(a time.Duration) time.Duration { return times(a, factor) }
		cfg := StalenessConfig{Period: 1} // no minimum threshold or default interval that would not scale
		d, scaled := NewStaleness(cfg), NewStaleness(cfg)
		for range 40 {
			for p := range 30 {
				age := seconds(1 + random.ExpFloat64())
				d.Completed(id(p), age)
				scaled.Completed(id(p), scale(age))
			}
		}
		ages, scaledAges := make([]HeartbeatAge, 30), make([]HeartbeatAge, 30)
		for range 100 {
			for i := range ages {
				ages[i] = HeartbeatAge{ID: id(i), Age: seconds(3 * random.ExpFloat64())}
				scaledAges[i] = HeartbeatAge{ID: id(i), Age: scale(ages[i].Age)}
			}
			bound, scaledBound := d.Limit(ages), scaled.Limit(scaledAges)
			ratio := float64(scaledBound.Limit) / float64(bound.Limit)
			if ratio < factor*0.9999 || ratio > factor*1.0001 || bound.N != scaledBound.N {
				t.Fatalf("scaled by %v: %+v became %+v, want a proportional threshold", factor, bound, scaledBound)
			}
			for i, a := range ages {
				if o := scaledAges[i]; a.Trusted != o.Trusted || a.Late != o.Late || a.Suspect != o.Suspect {
					t.Fatalf("scaled by %v: %+v became %+v, want the same verdict", factor, a, o)
				}
			}
		}
	}
}

// Adding a constant to all ages shifts the threshold of the basic rule by that constant.
func TestShiftChangesNoPlainVerdict(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	d := NewStaleness(StalenessConfig{Strict: true})
	for range 100 {
		shift := time.Duration(random.Int64N(int64(100 * 24 * time.Hour)))
		ages, shifted := make([]HeartbeatAge, 2+random.IntN(300)), []HeartbeatAge(nil)
		for i := range ages {
			ages[i] = HeartbeatAge{ID: id(i), Age: time.Duration(random.Int64N(1000)) * time.Millisecond}
		}
		for _, a := range ages {
			a.Age += shift
			shifted = append(shifted, a)
		}
		bound, shiftedBound := d.Limit(ages), d.Limit(shifted)
		if (shiftedBound.Limit-bound.Limit-shift).Abs() > 10*time.Microsecond ||
			(shiftedBound.StdDev-bound.StdDev).Abs() > 10*time.Microsecond {
			t.Fatalf("%d ages shifted by %s: %+v became %+v, want the same shift and deviation", len(ages), shift, bound, shiftedBound)
		}
	}
}

// When all nodes slow down together, none is late, as long as about seven ages are still below the floor.
func TestLimitFollowsGeneralSlowdown(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for n := 30; n <= 256; n += 10 {
		d, ages := learned(n, random, jitter(random))
		for i := range ages {
			// The ages are spread evenly up to five times the learned interval.
			ages[i].Age = 5 * time.Second * time.Duration(i) / time.Duration(n)
		}
		b := d.Limit(ages)
		for i, a := range ages {
			if a.Late {
				t.Fatalf("%d nodes: peer %d with age %s is late under %+v", n, i, a.Age, b)
			}
		}
	}
}

// A tenth of the peers (at least one) cannot move the threshold by over 10% by going silent in bursts.
func TestSlowOnPurposeMovesNoLimit(t *testing.T) {
	for n := 4; n <= 256; n = n*4/3 + 1 {
		for seed := range uint64(5) {
			// limit returns the threshold if the first liars peers take 2 to 32 s for a quarter of their heartbeats.
			limit := func(liars int) time.Duration {
				random := rand.New(rand.NewPCG(seed, uint64(n)))
				draw := jitter(random)
				d, ages := learned(n, random, func(p int) time.Duration {
					age := draw(p)
					if p <= liars && random.IntN(4) == 0 {
						age = seconds(2 + 30*random.Float64())
					}
					return age
				})
				return d.Limit(ages).Limit
			}
			honest := limit(0)
			if moved := limit(max(1, (n-1)/10)); moved > honest*11/10 || moved < honest*9/10 {
				t.Errorf("%d nodes: silence in bursts moves the limit from %s to %s", n, honest, moved)
			}
		}
	}
}

// Among five or more nodes, no age of a single member moves the threshold by over 10%.
func TestFalseAgeMovesNoLimit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for n := 5; n <= 256; n = n*4/3 + 1 {
		d, ages := learned(n, random, jitter(random))
		honest := d.Limit(ages[:n-1]).Limit // without the last member, whose age the loop varies
		for age := time.Duration(0); age < time.Hour; age = age*21/20 + time.Millisecond {
			ages[n-1].Age = age
			if moved := d.Limit(ages).Limit; moved > honest*11/10 || moved < honest*9/10 {
				t.Fatalf("%d nodes: an age of %s moves the limit from %s to %s", n, age, honest, moved)
			}
		}
	}
}

// Three of ten peers have an interval of ten seconds, either measured or only declared. They do not raise the threshold, and
// become suspect only past their own interval times the tolerance factor.
func TestSlowAmongQuick(t *testing.T) {
	for _, rounds := range []int{0, 40} { // without samples, only the declared intervals are known
		d := NewStaleness(DefaultConfig())
		pace := func(p int) time.Duration {
			if p <= 3 {
				return 10 * time.Second
			}
			return time.Second
		}
		teach(d, 10, rounds, pace)
		var ages []HeartbeatAge
		for p := 1; p <= 10; p++ {
			ages = append(ages, HeartbeatAge{ID: id(p), Age: time.Second, Period: pace(p)})
		}
		stretch := d.Limit(ages).Stretch
		slowLimit := times(10*time.Second, stretch)
		ages[0].Age = slowLimit     // a slow peer at its limit
		ages[1].Age = slowLimit + 1 // a slow peer just past it
		ages[9].Age = slowLimit     // a fast peer
		if b := d.Limit(ages); b.Floor != times(time.Second, stretch) || b.Limit != b.Floor {
			t.Errorf("%d rounds: got %+v, want the floor of the fast peers", rounds, b)
		}
		// Those three are late, but the first is no suspect. The other peers are neither.
		for i, want := range []bool{0: false, 1: true, 9: true} {
			if a := ages[i]; a.Suspect != want || a.Late != (a.Age == slowLimit || want) {
				t.Errorf("%d rounds: %+v, want suspect %v", rounds, a, want)
			}
		}
	}
}

// With one of n ages at the floor and the others at 0, the mean plus two standard deviations is (1 + 2 sqrt(n-1)) / n times
// the floor. That bounds how far one member can raise the threshold.
func TestFalseAgeAmongFew(t *testing.T) {
	for _, c := range []struct {
		n    int
		want float64
	}{{2, 1.5}, {3, 1.276}, {4, 1.116}, {5, 1}, {6, 1}, {100, 1}} {
		d := NewStaleness(DefaultConfig())
		highestRatio := 0.0
		for age := time.Duration(0); age < time.Minute; age += 10 * time.Millisecond {
			ages := agesOf(make([]time.Duration, c.n)...)
			ages[0].Age = age
			b := d.Limit(ages)
			highestRatio = max(highestRatio, float64(b.Limit)/float64(b.Floor))
		}
		if math.Abs(highestRatio-c.want) > 0.001 {
			t.Errorf("%d nodes: one of them raises the limit to %v of the floor, want %v", c.n, highestRatio, c.want)
		}
	}
}

// Without ages, the threshold is StalenessConfig.Least. If all ages are above the floor, none is trusted, and the threshold is the
// floor: the initial tolerance factor of 5 times the declared second.
func TestEmptyAndAllOld(t *testing.T) {
	d := NewStaleness(DefaultConfig())
	if b := d.Limit(nil); b.Limit != 500*time.Millisecond || b.N != 0 {
		t.Errorf("Limit without ages = %+v, want the minimum of 500ms", b)
	}
	ages := agesOf(time.Hour, time.Hour, time.Hour)
	if b := d.Limit(ages); b.Limit != 5*time.Second || b.N != 0 || b.Mean != 0 || !ages[0].Suspect || ages[0].Trusted {
		t.Errorf("only old ages: got %+v and %+v, want a threshold of 5s and an untrusted suspect", b, ages[0])
	}
}
