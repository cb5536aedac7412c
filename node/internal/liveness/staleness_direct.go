package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	minSpan        = 8   // heartbeats needed to measure a peer's true interval
	spanHeartbeats = 32  // it is then measured over this many heartbeats, or up to twice as many
	directFactor   = 2.0 // margin above the largest ratio of self-reported ages
	initialDirect  = 6.0 // tolerance factor until minRatios ratios, or the peer's interval, are known
	initialPeriods = 3.0 // replaces initialDirect for a peer that publishes well within its declared interval
	minDirect      = 2.0 // minimum tolerance factor
	directFloor    = 2   // minimum direct threshold, as a multiple of StalenessConfig.Least
)

// A mark records when a heartbeat was produced, on the observer's clock.
type mark struct {
	made     time.Duration // since Staleness.began
	sequence uint64
}

// direct holds the measurements of a peer that include no gossip delay: the interval at which it
// produces heartbeats, and the ages that it reports itself. The zero value is ready to use.
//
//   - first, middle and last belong to one incarnation. A zero sequence number means unset.
//   - met is the heartbeat that the peer last reported itself, or 0 if none is pending. ratio is
//     the reported age divided by the interval.
type direct struct {
	ratios
	incarnation         uint64
	first, middle, last mark
	met                 uint64
	ratio               float32
	before              time.Duration // the interval before the last restart; 0 if unknown
}

// heartbeat records a newer heartbeat, and reports whether it stored the pending ratio, keeping at most quota
// ratios. A ratio is stored only once a newer heartbeat follows it, so dead peers contribute none.
func (d *direct) heartbeat(incarnation uint64, b mark, quota int) (stored bool) {
	if incarnation != d.incarnation || b.sequence <= d.last.sequence { // the peer has begun a new hash chain
		d.restart()
		d.incarnation = incarnation
	}
	if d.met > 0 && b.sequence > d.met {
		d.add(d.ratio, quota)
		d.met = 0
		stored = true
	}
	if d.first.sequence == 0 {
		d.first, d.middle = b, b
	}
	d.last = b
	// Slide the window from first to last, so that the interval follows recent heartbeats.
	if b.sequence-d.middle.sequence >= spanHeartbeats {
		d.first, d.middle = d.middle, b
	}
	return stored
}

// restart resets d but keeps the ratios and the interval, which a restarted program is likely to
// repeat.
func (d *direct) restart() {
	before := d.before
	if pace, known := d.pace(); known {
		before = pace
	}
	*d = direct{ratios: d.ratios, before: before}
}

// pace returns the interval at which the peer produces heartbeats, if it is known.
func (d *direct) pace() (pace time.Duration, known bool) {
	heartbeats := d.last.sequence - d.first.sequence
	if d.first.sequence == 0 || heartbeats < minSpan {
		return 0, false
	}
	return (d.last.made - d.first.made) / time.Duration(heartbeats), true //nolint:gosec // at most the length of a hash chain
}

// ratios holds ages divided by a heartbeat interval, oldest first. It must not be copied elsewhere,
// because list may point into inline.
type ratios struct {
	list   []float32
	inline [minShare]float32 // initial storage for list
	top    float32           // the largest ratio; 0 if none
}

// add appends a ratio, and drops the oldest ones so that at most quota remain.
func (s *ratios) add(ratio float32, quota int) {
	if s.list == nil {
		s.list = s.inline[:0]
	}
	if excess := len(s.list) + 1 - quota; excess > 0 {
		s.list = slices.Delete(s.list, 0, excess)
	}
	s.list = append(s.list, ratio)
	s.top = slices.Max(s.list)
}

// Heartbeat records a peer's newer heartbeat and the time when it was produced.
func (d *Staleness) Heartbeat(id pki.ID, incarnation, sequence uint64, made time.Time) {
	if d.began.IsZero() {
		d.began = made
	}
	at := d.track(id)
	p := &d.peers[at].direct
	quota := max(minShare, maxRatios/max(1, d.direct.peers))
	stored := p.heartbeat(incarnation, mark{made.Sub(d.began), sequence}, quota)
	if stored {
		d.direct.note(at, &p.ratios)
	}
}

// Met records the heartbeat age that a peer reported about itself in a routine call. Answers to
// probes of a suspect must not be recorded.
func (d *Staleness) Met(id pki.ID, sequence uint64, age, declared time.Duration) {
	at, known := d.index[id]
	if !known {
		return
	}
	p := &d.peers[at].direct
	if pace, known := p.pace(); known && sequence == p.last.sequence {
		// The ratio is pending until a newer heartbeat shows that the peer was healthy.
		p.met = sequence
		p.ratio = float32(float64(age) / float64(d.atLeast(pace, declared)))
	}
}

// Fell records that a peer was declared dead, so that the outage is not measured as an interval.
func (d *Staleness) Fell(id pki.ID) {
	if at, known := d.index[id]; known {
		d.peers[at].direct.restart()
	}
}

// DirectLearned reports whether [Staleness.Direct] has learned its tolerance, which is generous until then.
func (d *Staleness) DirectLearned() bool { return d.direct.hasEnough(d) }

// Direct returns the threshold for a heartbeat age that the peer reports itself. Such an age
// includes no gossip delay, so this is much lower than the threshold for gossiped ages. Under the
// basic rule, it is infinite.
func (d *Staleness) Direct(id pki.ID, declared time.Duration) time.Duration {
	if d.cfg.Strict {
		return forever
	}
	floor := directFloor * d.cfg.Least
	var before time.Duration // the interval before the last restart
	if at, known := d.index[id]; known {
		p := &d.peers[at].direct
		if pace, known := p.pace(); known {
			interval := d.atLeast(pace, declared)
			// A peer that publishes sooner than it has declared already has a margin.
			initial := max(initialPeriods, initialDirect*float64(pace)/float64(interval))
			return max(floor, times(interval, d.direct.tolerance(d, initial, minDirect, directFactor)))
		}
		before = p.before
	}
	// The peer's current interval is unknown, so allow for both its earlier and its declared one.
	stretch := d.direct.tolerance(d, initialDirect, minDirect, directFactor)
	return max(floor, times(before, stretch), times(d.atLeast(0, declared), max(initialDirect, stretch)))
}

// atLeast returns the longest of pace, minPace and the declared interval, which a peer may always use in
// full. Config.Period is the default for an interval that was not declared.
func (d *Staleness) atLeast(pace, declared time.Duration) time.Duration {
	if declared <= 0 {
		declared = d.cfg.Period
	}
	return max(pace, declared, minPace)
}
