package balance

import (
	"math"
	"slices"
	"time"
)

// An offer is what one group can do for a call.
type offer struct {
	best     *Provider // the connected provider that should get the call; nil if there is none
	quickest *Provider // the connected provider with the shortest queue
	delay    float64   // of quickest, in seconds

	idle       *Provider // the next provider to connect to
	connecting time.Time // when the latest connection attempt in progress began
	narrow     bool      // the group has more providers than the width includes
}

// offer considers the first providers of a group, up to the width. Later ones that are connected take
// the place of those that are not.
func (p *Policy) offer(now time.Time, c *Call, group []*Provider) (o offer) {
	members, places := p.members[:0], 0
	for _, v := range group {
		if v.state == Down || v.avoided() || v.breaker.paused(now) || slices.Contains(c.Refused, v.ID) {
			continue
		}
		if o.narrow = places >= p.width; len(members) == p.width {
			break
		}
		switch {
		case v.state == Ready && v.breaker.ejected():
			return offer{best: v, quickest: v} // a probe
		case v.state == Ready:
			members = append(members, v)
		case v.state == Connecting:
			if o.connecting = latest(o.connecting, v.since); now.Sub(v.since) >= HeadStart+handshakeRTTs*v.RTT {
				continue
			}
		case o.idle == nil && !o.narrow:
			o.idle = v
		}
		places++
	}
	p.members = members
	for _, v := range members {
		if delay := v.lane(c.method).delay(now); o.quickest == nil || delay < o.delay {
			o.quickest, o.delay = v, delay
		}
		if o.delay == 0 {
			break
		}
	}
	if o.best = o.quickest; len(members) > 1 {
		o.best = leastLoaded(now, c.method, members)
	}
	return o
}

// handshakeRTTs is about how many round trips a new connection takes.
const handshakeRTTs = 4

// leastLoaded returns the provider with the fewest calls in flight, weighted by how much slower than the
// others it certainly is. Ties go to the one that has waited longest. A clear outlier gets a call only when
// its estimate has expired.
func leastLoaded(now time.Time, m *method, members []*Provider) (best *Provider) {
	first, second := math.Inf(1), math.Inf(1)
	for _, v := range members {
		if l := v.lane(m); l.known(now) {
			bound := l.atMost(l.recent)
			first, second = min(first, bound), min(second, max(first, bound))
		}
	}
	least := math.Inf(1)
	for _, v := range members {
		l, cost := v.lane(m), float64(v.running+1)
		if l.recent.mean > first+tolerance && l.known(now) {
			usual := second // one provider that skips the work must not make all the others look slow
			if len(members) == 2 || l.queueAge(now) < queueMemory {
				usual = first
			}
			excess := l.atLeast(l.recent) - l.relief() - usual
			if excess > outlier {
				l.avoided = now
				continue
			}
			cost *= math.Exp(max(0, excess-tolerance))
		}
		if best == nil || cost < least || cost == least && v.turn < best.turn {
			best, least = v, cost
		}
	}
	return best
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
