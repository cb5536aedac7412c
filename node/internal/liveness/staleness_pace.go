package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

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
