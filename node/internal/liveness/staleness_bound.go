package liveness

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// deviations is the number of standard deviations by which an age may exceed the mean.
const deviations = 2

// A HeartbeatAge describes one node for [Staleness.Limit]. The caller sets the first four fields, and Limit
// fills in the rest.
type HeartbeatAge struct {
	ID     pki.ID
	Age    time.Duration // age of its latest known heartbeat, on this node's clock
	Period time.Duration // its declared heartbeat interval; 0 if none
	Slack  time.Duration // how much deliberately slow gossip may add to the age

	Own     time.Duration // its typical heartbeat interval
	Trusted bool          // included in the mean and standard deviation
	Late    bool          // past the threshold, so it should not be queried
	Suspect bool          // also past Own times the tolerance factor, so it should be probed
}

// allowed returns the age that the node may reach: its typical interval times the tolerance factor
// stretch, plus its slack.
func (a *HeartbeatAge) allowed(stretch float64) time.Duration {
	return round(float64(a.Own)*stretch + float64(a.Slack))
}

// A Threshold is a failure threshold and the figures that it was computed from.
type Threshold struct {
	Limit   time.Duration
	Mean    time.Duration // of the trusted ages
	StdDev  time.Duration // population standard deviation of the trusted ages
	N       int           // number of trusted ages
	Stretch float64       // the tolerance factor; 0 under the basic rule
	Slack   time.Duration // the part of Floor that allows for slow gossip
	Floor   time.Duration // lower bound of Limit: Stretch times the median interval, plus slack; 0 under the basic rule
}

// Limit computes the failure threshold and fills in the results for each element of ages. ages
// holds the local node and the peers to which the threshold applies, in any order.
func (d *Staleness) Limit(ages []HeartbeatAge) Threshold {
	if d.cfg.Strict {
		return d.basicLimit(ages)
	}

	// The floor is the median of the allowed ages, but at least the configured minimum.
	d.paces = d.paces[:0]
	b := Threshold{Stretch: d.tolerance(), Floor: d.cfg.Least}
	for i := range ages {
		ages[i].Own = d.Own(ages[i].ID, ages[i].Period)
		if at, known := d.index[ages[i].ID]; known {
			d.peers[at].period = ages[i].Period
		}
		d.paces = append(d.paces, ages[i].allowed(b.Stretch))
	}
	if len(ages) > 0 {
		b.Floor = max(b.Floor, nth(d.paces, len(d.paces)/2))
	}

	// The threshold comes from the trusted ages alone.
	trusted, cutoff := d.trust(ages, b.Floor)
	b.N = trusted.n
	b.Mean = round(trusted.mean)
	b.StdDev = round(trusted.deviation())
	b.Limit = max(b.Floor, round(trusted.limit()))
	for i := range ages {
		a := &ages[i]
		a.Trusted = a.Age <= cutoff
		a.Late = a.Age > b.Limit
		a.Suspect = a.Late && a.Age > a.allowed(b.Stretch)
	}
	return b
}

// basicLimit applies the basic rule: the mean of all ages plus two standard deviations.
func (d *Staleness) basicLimit(ages []HeartbeatAge) Threshold {
	var all moments
	for i := range ages {
		all.add(ages[i].Age)
	}
	b := Threshold{Limit: round(all.limit()), Mean: round(all.mean), StdDev: round(all.deviation()), N: all.n}
	for i := range ages {
		a := &ages[i]
		a.Own = d.Own(a.ID, a.Period)
		a.Trusted = true
		a.Late = a.Age > b.Limit
		a.Suspect = a.Late
	}
	return b
}

// trust selects the ages that the threshold is computed from, and returns their moments and the
// cutoff. It takes all ages up to floor, and then each next older one while that is within the
// threshold of those before it. The threshold therefore follows a general slowdown, but excludes
// dead peers however many there are.
func (d *Staleness) trust(ages []HeartbeatAge, floor time.Duration) (trusted moments, cutoff time.Duration) {
	cutoff = floor
	d.outside = d.outside[:0] // the ages above the floor
	for i := range ages {
		if ages[i].Age <= floor {
			trusted.add(ages[i].Age)
		} else {
			d.outside = append(d.outside, ages[i].Age)
		}
	}
	if trusted.n == 0 {
		return trusted, cutoff
	}
	slices.Sort(d.outside)
	for _, age := range d.outside {
		if age > round(trusted.limit()) {
			break
		}
		trusted.add(age)
		cutoff = age
	}
	return trusted, cutoff
}

// moments accumulates a mean and variance in a numerically stable way (Welford 1962).
type moments struct {
	n       int
	mean    float64
	squares float64 // sum of squared differences from the mean
}

func (m *moments) add(age time.Duration) {
	m.n++
	d := float64(age) - m.mean
	m.mean += d / float64(m.n)
	m.squares += d * (float64(age) - m.mean)
}

// deviation returns the population standard deviation, or 0 if there are no ages.
func (m *moments) deviation() float64 {
	if m.n == 0 {
		return 0
	}
	return math.Sqrt(m.squares / float64(m.n))
}

// limit returns the mean plus two standard deviations, in nanoseconds.
func (m *moments) limit() float64 { return m.mean + deviations*m.deviation() }

// round converts ns to the nearest Duration, so that an age exactly at the threshold does not
// exceed it. It saturates on overflow.
func round(ns float64) time.Duration {
	if ns >= math.MaxInt64 {
		return math.MaxInt64
	}
	return time.Duration(math.Round(ns))
}

// times returns d multiplied by factor. It saturates on overflow.
func times(d time.Duration, factor float64) time.Duration { return round(float64(d) * factor) }

// nth returns the k-th smallest element, counting from 0. It reorders s (Hoare's quickselect).
func nth[T cmp.Ordered](s []T, k int) T {
	low, high := 0, len(s)-1
	for low < high {
		pivot := s[low+(high-low)/2]
		i, j := low, high
		for i <= j {
			for s[i] < pivot {
				i++
			}
			for s[j] > pivot {
				j--
			}
			if i <= j {
				s[i], s[j] = s[j], s[i]
				i, j = i+1, j-1
			}
		}

		switch {
		case k <= j:
			high = j
		case k >= i:
			low = i
		default:
			return s[k]
		}
	}
	return s[k]
}
