package balance

import (
	"math"
	"time"
)

// An offer is what one group can do for a call.
type offer struct {
	best    *Provider // the connected provider that should get the call; nil if there is none
	full    bool      // all connected providers are new, and their windows are full
	queuing *Provider // see shortestQueue
	delay   float64   // in seconds; zero unless all providers are late

	idle       *Provider // the next provider to connect to
	connecting time.Time // when the latest connection attempt in progress began
	narrow     bool      // the group has more providers than the width includes
}

// offer returns what a group can do for a call. It considers the first p.width providers that may take the call. If
// some of those are not connected, later providers that are connected take their place.
func (p *Policy) offer(now time.Time, c *Call, group []*Provider) (o offer) {
	connected := p.members[:0]
	considered := 0
	for _, v := range group {
		if v.state == Down || v.likelyToFail(now, c.method) || v.breaker.paused(now) || c.skips(v) {
			continue
		}
		o.narrow = considered >= p.width
		if len(connected) == p.width {
			break
		}

		switch {
		case v.state == Ready && v.breaker.ejected():
			return offer{best: v} // a probe
		case v.state == Ready:
			connected = append(connected, v)
		case v.state == Connecting:
			o.connecting = latest(o.connecting, v.since)
			if now.Sub(v.since) >= HeadStart+handshakeRTTs*v.RTT {
				continue // it is slow to connect, so it leaves its place to the next provider
			}
		case o.idle == nil && !o.narrow:
			o.idle = v
		}
		considered++
	}
	p.members = connected

	connected, o.full = withCapacity(now, c.method, connected)
	o.best = leastLoaded(now, c.method, connected)
	if len(p.groups) > 1 { // otherwise, calls cannot overflow
		o.queuing, o.delay = shortestQueue(now, c.method, connected)
	}
	return o
}

// shortestQueue returns the provider with the shortest queue among the members that have one, and the seconds by which
// even the quickest member would exceed that provider's baseline. All members are compared, because one that responds
// just as slowly has no spare capacity, even if its own baseline is too high to show a queue.
func shortestQueue(now time.Time, m *method, members []*Provider) (queuing *Provider, delay float64) {
	for _, v := range members {
		if d := v.lane(m).delay(now); d > 0 && (queuing == nil || d < delay) {
			queuing, delay = v, d
		}
	}
	if queuing == nil {
		return nil, 0
	}
	unloaded := math.Exp(queuing.lane(m).baseline.mean)
	for _, v := range members {
		delay = min(delay, v.lane(m).expected(now)-unloaded)
	}
	return queuing, max(0, delay)
}

// handshakeRTTs is about how many round trips a new connection takes.
const handshakeRTTs = 4

// leastLoaded returns the provider with the fewest calls in flight, weighted by how much slower than the
// others it certainly is. Ties go to the one that has waited longest. A clear outlier gets a call only when
// its estimate has expired, or while it warms up.
func leastLoaded(now time.Time, m *method, members []*Provider) (best *Provider) {
	fastest, secondFastest := math.Inf(1), math.Inf(1) // the two lowest upper bounds of the response time
	for _, v := range members {
		if l := v.lane(m); l.known(now) {
			bound := l.atMost(l.recent)
			fastest, secondFastest = min(fastest, bound), min(secondFastest, max(fastest, bound))
		}
	}

	leastCost := math.Inf(1)
	for _, v := range members {
		l := v.lane(m)
		cost := float64(v.running + 1)
		if l.recent.mean > fastest+tolerance && l.known(now) && !v.needsCall(m) {
			reference := secondFastest // one provider that skips the work must not make all the others look slow
			// Two providers have no other reference. One that is slower than its own baseline is slow in any case.
			if len(members) == 2 || l.queueAge(now) < queueMemory {
				reference = fastest
			}

			excess := l.atLeast(l.recent) - l.relief() - reference
			if excess > outlier {
				l.avoided = now
				continue
			}
			cost *= math.Exp(max(0, excess-tolerance))
		}

		winsTie := best != nil && cost == leastCost && v.turn < best.turn
		if best == nil || cost < leastCost || winsTie {
			best, leastCost = v, cost
		}
	}
	return best
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
