package stale

import (
	"math"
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

// Config holds the settings of a [Detector].
type Config struct {
	Strict bool          // use only the basic rule: the mean of all ages plus two standard deviations
	Period time.Duration // heartbeat interval assumed for a peer that has not declared or shown one
	// Least is the minimum threshold. A lower value detects failures sooner on a quiet network, but
	// mistakes a busy machine or a dropped packet for a failure. It should be at least as long as
	// the longest pause that the driver does not notice.
	Least time.Duration
}

// forever is a threshold that is never exceeded.
const forever = time.Duration(math.MaxInt64)

// A Detector learns the heartbeat intervals of peers and derives failure thresholds from them.
//
//   - It tracks a peer from the first call of Completed or Beat until Forget. The caller must limit
//     the number of peers.
//   - Dead peers produce no samples, so they affect neither intervals nor the tolerance factor.
//   - Each peer has a quota of ratios, so frequent heartbeats displace only its own history.
//   - It reads no clock. The caller measures all times on the local node's clock.
type Detector struct {
	cfg   Config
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

// NewDetector returns a Detector with no history. cfg must be valid.
func NewDetector(cfg Config) *Detector {
	return &Detector{cfg: cfg, index: map[pki.ID]int{}}
}

// Completed records a sample: a peer's heartbeat age just before a newer heartbeat arrived. Do not
// call it when a dead peer returns or after this node was paused, because such an age measures the
// outage.
func (d *Detector) Completed(id pki.ID, age time.Duration) {
	at := d.track(id)
	p := d.peers[at]
	quota := max(minShare, maxRatios/len(d.peers))
	p.addSample(age, quota)
	d.ages.note(at, &p.ratios)
	d.common.addSample(age)
}

// Knows reports whether the detector tracks a peer.
func (d *Detector) Knows(id pki.ID) bool {
	_, known := d.index[id]
	return known
}

// track returns the index of a peer in d.peers, adding the peer if necessary.
func (d *Detector) track(id pki.ID) int {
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
func (d *Detector) alloc(id pki.ID) *pace {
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
func (d *Detector) Forget(id pki.ID) {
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
func (d *Detector) Keep(keep func(pki.ID) bool) {
	for at := len(d.peers) - 1; at >= 0; at-- { // backward, because Forget moves the last peer
		if id := d.peers[at].id; !keep(id) {
			d.Forget(id)
		}
	}
}

// Own returns a peer's typical heartbeat interval, which is the median of its samples. Until there
// are enough samples, it returns the longer of the declared interval and the median across all
// peers.
func (d *Detector) Own(id pki.ID, declared time.Duration) time.Duration {
	if at, known := d.index[id]; known && d.peers[at].settled() {
		return d.peers[at].own
	}
	return d.atLeast(d.common.median(), declared)
}

// A pool derives a tolerance factor from the ratios of all peers.
//
//   - peaks is parallel to Detector.peers.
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
func (l *pool) tolerance(d *Detector, initial, least, margin float64) float64 {
	if !l.hasEnough(d) {
		return initial
	}
	return min(maxTolerance, max(least, margin*float64(l.top)))
}

// hasEnough reports whether there are enough ratios to learn a tolerance from.
func (l *pool) hasEnough(d *Detector) bool {
	if l.peers == 0 {
		return false
	}
	if l.changed {
		l.measure(d)
	}
	return l.samples >= minRatios
}

// tolerance returns the tolerance factor for gossiped ages.
func (d *Detector) tolerance() float64 {
	return d.ages.tolerance(d, initialTolerance, minTolerance, toleranceMargin)
}

// measure recomputes top and samples.
func (l *pool) measure(d *Detector) {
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
