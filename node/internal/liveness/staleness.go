package liveness

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	maxRatios        = 1024 // ratios stored across all peers
	minShare         = 4    // minimum quota of ratios per peer
	initialTolerance = 5.0  // tolerance factor until minRatios ratios are known
	minRatios        = 64
	toleranceMargin  = 1.25 // margin above the largest ratio
	minTolerance     = 1.5
	maxTolerance     = 20.0
	blockSize        = 21 // peers allocated at once: 8 KiB
	ignoredPart      = 10 // one peer in this many can be slow without raising the threshold
)

// StalenessConfig holds the settings of a [Staleness].
type StalenessConfig struct {
	Strict bool          // use only the basic rule: the mean of all ages plus two standard deviations
	Period time.Duration // heartbeat interval assumed for a peer that has not declared or shown one
	// Least is the minimum threshold. A lower value detects failures sooner on a quiet network, but
	// mistakes a busy machine or a dropped packet for a failure. It should be at least as long as
	// the longest pause that the driver does not notice.
	Least time.Duration
}

// forever is a threshold that is never exceeded.
const forever = time.Duration(math.MaxInt64)

// A Staleness computes the failure threshold from the heartbeat ages of all peers.
//
// A peer's age is the time since its latest known heartbeat, measured on the observer's clock. The
// basic rule (StalenessConfig.Strict) suspects any peer whose age exceeds the mean of all ages plus two
// standard deviations. That rule fails in four ways:
//
//   - With few peers. The largest of n ages is at most sqrt(n-1) standard deviations above the
//     mean, so no failure is ever detected among five or fewer nodes, including the observer.
//   - With simultaneous failures. If k of n peers fail together, their ages are sqrt((n-k)/k)
//     standard deviations above the mean, so the loss of a fifth of the network goes undetected.
//   - With healthy peers. If ages are exponentially distributed, about 5% exceed the threshold at
//     every check.
//   - After a removal. Removing the oldest age lowers the threshold, which the next age then exceeds.
//
// The rule works when it is applied only to the ages of healthy peers. A Staleness proceeds as follows:
//
//  1. It samples a peer's age just before each new heartbeat arrives, so dead peers contribute no
//     samples. The median is the peer's typical heartbeat interval ("pace" in the code). Samples
//     include gossip delay, as do the ages that they are compared with.
//  2. It divides each sample by the peer's interval. The tolerance factor ("stretch") is 1.25 times
//     the largest of these ratios. Whatever their distribution, a new ratio exceeds the largest of w
//     earlier ones with probability 1/(w+1), which bounds the false positive rate.
//  3. It sets a floor for the threshold: the tolerance factor times the median interval of all
//     peers. This makes the rule work with as few as two nodes.
//  4. It treats ages up to the floor as healthy, then adds ages in increasing order while each is
//     within the threshold computed from those before it. Dead peers are outliers and stay excluded
//     however many there are, but the threshold rises if all peers slow down together.
//  5. It suspects a peer only if its age also exceeds the tolerance factor times the peer's own
//     interval, so a consistently slow peer is not compared with faster ones.
//
// A peer may always use its declared interval in full. Samples within that interval do not raise the
// tolerance factor, and package liveness adds the part that a peer rarely uses to its threshold.
//
// An age that a peer reports about itself includes no gossip delay. Direct applies steps 1 and 2 to
// those ages alone, which yields a lower threshold.
//
// Three rules limit the influence of malicious members. The tolerance factor ignores the 10% of
// peers with the largest ratios, so a few deliberately slow peers cannot raise the threshold. Each
// peer has its own quota of stored ratios, so frequent heartbeats displace only that peer's
// history. An age reported by a third party is sampled only if it arrived in response to the
// observer's own call, and only as the median of several reports.
//
// It learns the heartbeat intervals of peers and derives failure thresholds from them.
//
//   - It tracks a peer from the first call of Completed or Heartbeat until Forget. The caller must limit
//     the number of peers.
//   - Dead peers produce no samples, so they affect neither intervals nor the tolerance factor.
//   - Each peer has a quota of ratios, so frequent heartbeats displace only its own history.
//   - It reads no clock. The caller measures all times on the local node's clock.
type Staleness struct {
	cfg   StalenessConfig
	index map[pki.ID]int // indexes into peers
	peers []*pace
	free  []*pace // allocated but unused

	ages   pool // ratios of gossiped ages
	direct pool // ratios of self-reported ages
	common common
	began  time.Time // origin of the times in marks

	paces   []time.Duration // paces and the following fields are reused buffers
	tops    []float32
	outside []time.Duration
}

// NewStaleness returns a Staleness with no history. cfg must be valid.
func NewStaleness(cfg StalenessConfig) *Staleness {
	return &Staleness{cfg: cfg, index: map[pki.ID]int{}}
}

// Completed records a sample: a peer's heartbeat age just before a newer heartbeat arrived. Do not
// call it when a dead peer returns or after this node was paused, because such an age measures the
// outage.
func (d *Staleness) Completed(id pki.ID, age time.Duration) {
	at := d.track(id)
	p := d.peers[at]
	quota := max(minShare, maxRatios/len(d.peers))
	p.addSample(age, quota)
	d.ages.note(at, &p.ratios)
	d.common.addSample(age)
}

// Knows reports whether the detector tracks a peer.
func (d *Staleness) Knows(id pki.ID) bool {
	_, known := d.index[id]
	return known
}

// track returns the index of a peer in d.peers, adding the peer if necessary.
func (d *Staleness) track(id pki.ID) int {
	at, known := d.index[id]
	if !known {
		at = len(d.peers)
		d.index[id] = at
		d.peers = append(d.peers, d.alloc(id))
		d.ages.peaks = append(d.ages.peaks, peak{})
		d.direct.peaks = append(d.direct.peaks, peak{})
	}
	return at
}

// alloc returns the state for a new peer. It allocates in blocks, because peers tend to arrive
// together, and never moves the state.
func (d *Staleness) alloc(id pki.ID) *pace {
	if len(d.free) == 0 {
		for block := make([]pace, blockSize); len(block) > 0; block = block[1:] {
			d.free = append(d.free, &block[0])
		}
	}
	last := len(d.free) - 1
	p := d.free[last]
	d.free = d.free[:last]
	p.id = id
	return p
}

// Forget discards a peer's history.
func (d *Staleness) Forget(id pki.ID) {
	at, known := d.index[id]
	if !known {
		return
	}
	// The last peer moves into the forgotten peer's position, here and in both pools.
	last := len(d.peers) - 1
	d.ages.forget(at)
	d.direct.forget(at)
	forgotten := d.peers[at]
	d.peers[at] = d.peers[last]
	d.index[d.peers[at].id] = at
	d.peers = d.peers[:last]
	delete(d.index, id)
	*forgotten = pace{}
	d.free = append(d.free, forgotten)
}

// Keep forgets every peer for which keep returns false.
func (d *Staleness) Keep(keep func(pki.ID) bool) {
	for at := len(d.peers) - 1; at >= 0; at-- { // backward, because Forget moves the last peer
		if id := d.peers[at].id; !keep(id) {
			d.Forget(id)
		}
	}
}

// Own returns a peer's typical heartbeat interval, which is the median of its samples. Until there
// are enough samples, it returns the longer of the declared interval and the median across all
// peers.
func (d *Staleness) Own(id pki.ID, declared time.Duration) time.Duration {
	if at, known := d.index[id]; known && d.peers[at].settled() {
		return d.peers[at].own
	}
	return d.atLeast(d.common.median(), declared)
}

// A pool derives a tolerance factor from the ratios of all peers.
//
//   - peaks is parallel to Staleness.peers.
//   - top and samples match peaks unless changed is set.
type pool struct {
	peaks   []peak
	peers   int     // number of peers with at least one ratio
	top     float32 // largest ratio among the peers that are not ignored
	samples int     // number of ratios from peers whose peak is at most top
	changed bool
}

// A peak holds a peer's largest ratio and its number of ratios.
type peak struct {
	top   float32
	count int32
}

// note updates the peak of the peer at index at. Usually top is unaffected, so nothing needs to be
// recomputed.
func (l *pool) note(at int, s *ratios) {
	before := l.peaks[at]
	after := peak{s.top, int32(len(s.list))} //nolint:gosec // at most maxRatios
	l.peaks[at] = after
	if before.count == 0 && after.count > 0 {
		l.peers++
		l.changed = true
	}
	switch {
	// The peer may have defined l.top, or has crossed it in either direction.
	case before.top == l.top || (before.top < l.top) != (after.top <= l.top):
		l.changed = true
	case after.top <= l.top:
		l.samples += int(after.count - before.count)
	}
}

// forget removes the peer at index at, and moves the last peer there.
func (l *pool) forget(at int) {
	if l.peaks[at].count > 0 {
		l.peers--
	}
	last := len(l.peaks) - 1
	l.peaks[at] = l.peaks[last]
	l.peaks = l.peaks[:last]
	l.changed = true
}

// tolerance returns the multiple of its typical interval that a peer's age may reach: margin times the
// largest ratio seen, but no less than least and no more than maxTolerance. Whatever the distribution, a
// new ratio exceeds the largest of n about once in n times. Until there are enough ratios, it returns
// initial.
//
// The tenth of the peers with the largest ratios is ignored (at least one peer, unless it is the only
// one), so a few deliberately slow peers cannot raise the result.
func (l *pool) tolerance(d *Staleness, initial, least, margin float64) float64 {
	if !l.hasEnough(d) {
		return initial
	}
	return min(maxTolerance, max(least, margin*float64(l.top)))
}

// hasEnough reports whether there are enough ratios to learn a tolerance from.
func (l *pool) hasEnough(d *Staleness) bool {
	if l.peers == 0 {
		return false
	}
	if l.changed {
		l.measure(d)
	}
	return l.samples >= minRatios
}

// tolerance returns the tolerance factor for gossiped ages.
func (d *Staleness) tolerance() float64 {
	return d.ages.tolerance(d, initialTolerance, minTolerance, toleranceMargin)
}

// measure recomputes top and samples.
func (l *pool) measure(d *Staleness) {
	d.tops = d.tops[:0]
	for i := range l.peaks {
		if b := &l.peaks[i]; b.count > 0 {
			d.tops = append(d.tops, b.top)
		}
	}
	n := len(d.tops)
	ignored := min(n-1, max(1, n/ignoredPart))
	l.top = nth(d.tops, n-1-ignored)
	l.samples = 0
	l.changed = false
	for i := range l.peaks {
		if b := &l.peaks[i]; b.top <= l.top {
			l.samples += int(b.count)
		}
	}
}

const (
	paceSamples    = 32 // number of samples over which a peer's interval is the median
	minPaceSamples = 8  // samples needed before the median is used
	minPace        = 10 * time.Millisecond
)

// A pace holds the samples of one peer and its typical heartbeat interval. The zero value is ready
// to use.
//
//   - ages[:count] is a ring of the latest samples, in seconds.
//   - order[:count] holds their indexes, sorted by age.
//   - own is their upper median, but at least minPace.
type pace struct {
	id     pki.ID
	own    time.Duration
	period time.Duration // its declared interval, as of the latest call of Limit
	count  uint8
	next   uint8
	ratios // each sample divided by the value of own before it
	order  [paceSamples]uint8
	ages   [paceSamples]float32
	direct direct
}

// settled reports whether there are enough samples to use own.
func (p *pace) settled() bool { return p.count >= minPaceSamples }

// addSample records a sample and keeps at most quota ratios. It stores no ratio until the interval
// has settled, because the only divisor would be the peer's own declaration.
func (p *pace) addSample(age time.Duration, quota int) {
	if p.settled() {
		ratio := float32(float64(age) / float64(p.own))
		if age <= p.period { // a peer may always take this long, so it needs no tolerance
			ratio = min(ratio, 1)
		}
		p.add(ratio, quota)
	}
	if p.count == paceSamples {
		p.unplace(p.next)
	}
	p.ages[p.next] = float32(age.Seconds())
	p.place(p.next)
	p.next = (p.next + 1) % paceSamples
	median := p.ages[p.order[p.count/2]]
	p.own = max(minPace, time.Duration(float64(median)*float64(time.Second)))
}

// place inserts slot, an index into p.ages, at its sorted position in p.order.
func (p *pace) place(slot uint8) {
	at := p.count
	for ; at > 0 && p.ages[p.order[at-1]] > p.ages[slot]; at-- {
		p.order[at] = p.order[at-1]
	}
	p.order[at] = slot
	p.count++
}

// unplace removes slot from p.order.
func (p *pace) unplace(slot uint8) {
	at := slices.Index(p.order[:p.count], slot)
	copy(p.order[at:p.count], p.order[at+1:p.count])
	p.count--
}

// commonSamples is the number of samples over which the common interval is the median.
const commonSamples = 64

// A common tracks the typical heartbeat interval across all peers. It is used as the interval of
// a peer with too few samples. In a network that barely fits in a view, it is several times the
// declared interval. The zero value is ready to use.
//
//   - ages[:count] is a ring of the latest samples from all peers.
//   - pace is their upper median unless changed is set. It is 0 until the ring is half full.
type common struct {
	ages    [commonSamples]time.Duration
	count   int
	next    int
	pace    time.Duration
	changed bool
}

// addSample records a sample, replacing the oldest if the ring is full.
func (c *common) addSample(age time.Duration) {
	c.ages[c.next] = age
	c.next = (c.next + 1) % commonSamples
	c.count = min(c.count+1, commonSamples)
	c.changed = true
}

// median returns the common interval. It is computed on demand, because most peers have their own.
func (c *common) median() time.Duration {
	if c.changed && c.count >= commonSamples/2 {
		ages := c.ages // a copy, because nth reorders it
		c.pace = nth(ages[:c.count], c.count/2)
	}
	c.changed = false
	return c.pace
}

// deviations is the number of standard deviations by which an age may exceed the mean.
const deviations = 2

// A HeartbeatAge describes one node for [Staleness.Limit]. The caller sets the first four fields, and Limit
// fills in the rest.
type HeartbeatAge struct {
	ID     pki.ID
	Age    time.Duration // age of its latest known heartbeat, on this node's clock
	Period time.Duration // its declared heartbeat interval; 0 if none
	Slack  time.Duration // how much deliberately slow gossip may add to the age

	Interval time.Duration // its typical heartbeat interval
	Trusted  bool          // included in the mean and standard deviation
	Late     bool          // past the threshold, so it should not be queried
	Suspect  bool          // also past Interval times the tolerance factor, so it should be probed
}

// allowed returns the age that the node may reach: its typical interval times the tolerance factor
// stretch, plus its slack.
func (a *HeartbeatAge) allowed(stretch float64) time.Duration {
	return round(float64(a.Interval)*stretch + float64(a.Slack))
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
		ages[i].Interval = d.Own(ages[i].ID, ages[i].Period)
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
		a.Interval = d.Own(a.ID, a.Period)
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
