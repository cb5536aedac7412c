package balance

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"
)

// An arrival starts load, and later makes replica 0 available to the callers.
type arrival func(m *model, load func())

// added is unknown to the callers at first.
func added(m *model, load func()) {
	m.replicas[0].absent = true
	load()
	m.run(5 * second)
	m.advertise(m.replicas[0])
}

// drained refuses calls, is withdrawn, and is advertised again.
func drained(m *model, load func()) {
	load()
	m.run(5 * second)
	m.drain(m.replicas[0], second)
	m.run(5 * second)
	m.advertise(m.replicas[0])
}

// backendRestarted is too quick for a withdrawal.
func backendRestarted(m *model, load func()) {
	load()
	m.run(5 * second)
	m.replicas[0].failRate, m.replicas[0].failure = 1, Refused
	m.run(2 * second)
	m.replicas[0].failRate = 0
}

// nodeRestarted is too quick for the node to leave the query order.
func nodeRestarted(m *model, load func()) {
	load()
	m.run(5 * second)
	c := m.callers[0]
	v := c.providers[slices.IndexFunc(c.providers, func(v *Provider) bool { return v.ID[0] == 0 })]
	v.SetState(m.time(), Down)
	m.run(5 * second)
	v.SetState(m.time(), Ready)
}

var waysToArrive = map[string]arrival{
	"added": added, "drained": drained, "backend restarted": backendRestarted, "node restarted": nodeRestarted,
}

// cold lets replica 0 arrive cold, while one caller starts perSecond calls per second.
func (m *model) cold(arrive arrival, perSecond float64) *model {
	arrive(m, func() { m.caller().arrivals(perSecond) })
	m.replicas[0].coldCalls = warmUpCalls
	return m
}

// A cold replica is not flooded while others can serve. Its first calls take 1 s, and each row gives the longest allowed
// response time in milliseconds.
func TestColdReplicaIsNotFlooded(t *testing.T) {
	var scenarios []scenario
	for name, arrive := range waysToArrive {
		for _, perSecond := range []float64{50, 90} {
			scenarios = append(scenarios, scenario{fmt.Sprintf("%s, %g calls per second", name, perSecond), 0, 2500, func(m *model) float64 {
				return m.add(1, 8, ms).add(3, 8, 100*ms).fixedWork(200*ms).cold(arrive, perSecond).run(20 * second).slowest()
			}})
		}
	}
	// The new replica has the fewest calls in flight for long, because the others have 100 streams each.
	scenarios = append(scenarios, scenario{"beside replicas with many streams", 0, 2500, func(m *model) float64 {
		m.add(4, 8, ms).fixedWork(200*ms).cold(added, 50)
		for _, v := range m.callers[0].providers {
			if v.ID[0] > 0 {
				v.running += 100
			}
		}
		return m.run(20 * second).slowest()
	}})
	runScenarios(t, scenarios)
}

// A replica that warms up only by serving calls has its share within a minute. Each row gives the lowest and highest
// allowed percentage of the calls that it gets from 50 to 60 s.
func TestColdReplicaWarmsUp(t *testing.T) {
	lastShare := func(m *model) float64 { return m.measure(50*second, 10*second).share(0) }
	scenarios := []scenario{
		{"one client", 20, 30, func(m *model) float64 {
			added(m.add(4, 8, ms), func() { m.caller().clients(1) })
			m.replicas[0].coldCalls = warmUpCalls
			return lastShare(m)
		}},
		{"one worker each", 20, 30, func(m *model) float64 { return lastShare(m.add(4, 1, ms).fixedWork(100*ms).cold(added, 25)) }},
		{"random work", 18, 32, func(m *model) float64 { return lastShare(m.add(4, 8, ms).exponential(100*ms).cold(added, 50)) }},
		{"somewhat random work", 18, 32, func(m *model) float64 {
			m.add(4, 8, ms).draw(100*ms, func() float64 { return math.Exp(m.random.NormFloat64() / 5) })
			return lastShare(m.cold(added, 50))
		}},
		{"in a farther group that takes overflow", 15, 35, func(m *model) float64 {
			m.add(3, 8, 20*ms).add(1, 2, ms)
			return lastShare(m.cold(added, 140))
		}},
	}
	for name, arrive := range waysToArrive {
		scenarios = append(scenarios,
			scenario{name + ", among equals", 20, 30, func(m *model) float64 {
				return lastShare(m.add(4, 8, ms).fixedWork(200*ms).cold(arrive, 50))
			}},
			scenario{name + ", nearest", 95, 100, func(m *model) float64 {
				return lastShare(m.add(1, 8, ms).add(3, 8, 20*ms).fixedWork(200*ms).cold(arrive, 10))
			}})
	}
	runScenarios(t, scenarios)
}

// A slow start costs little where it is not needed. Each row names its figure. Shares are percentages.
func TestSlowStartIsLimited(t *testing.T) {
	scenarios := []scenario{
		{"share of a warm replica after 1 s", 100, 100, func(m *model) float64 {
			added(m.oneNearFiveFar(64), func() { m.caller().clients(48) })
			return m.measure(second, second).share(0)
		}},
		{"share of the nearest replica at the caller's start", 100, 100, func(m *model) float64 {
			c := m.oneNearFiveFar(64).caller()
			for _, v := range c.providers {
				v.SetState(m.time(), Ready)
			}
			return c.clients(48).run(second).share(0)
		}},
		{"seconds that calls wait without another connected provider", 0, 0, func(m *model) float64 {
			m.oneNearFiveFar(64).caller().clients(1).run(second)
			m.stopLoad()
			m.drain(m.replicas[0], 0)
			m.advertise(m.replicas[0])
			return m.callers[0].clients(48).run(second).held.Seconds()
		}},
		{"80th percentile in milliseconds, with a cold replica in the farther group", 0, 135, func(m *model) float64 {
			r := m.add(3, 8, 20*ms).add(1, 2, ms).cold(added, 140).run(3 * second)
			return r.times[len(r.times)*80/100].Seconds() * 1000
		}},
		{"share with pick=order", 100, 100, func(m *model) float64 {
			drained(m.add(1, 2, ms).add(1, 2, 2*ms), func() { m.caller().clients(24).policy.Ordered = true })
			return m.run(second).share(0)
		}},
		{"share of new tunnels", 95, 100, func(m *model) float64 {
			added(m.add(4, 200, ms).tunnels(time.Hour), func() { m.caller().burst(300, 0) })
			return m.callers[0].burst(100, 0).run(2 * second).share(0)
		}},
		{"share of tunnels at the nearest replica", 100, 100, func(m *model) float64 {
			drained(m.oneNearFiveFar(200).tunnels(time.Hour), func() { m.caller().arrivals(10) })
			return m.run(5 * second).share(0)
		}},
		{"share after two calls that never end", 95, 100, func(m *model) float64 {
			added(m.oneNearFiveFar(8), func() { m.caller().arrivals(20) })
			m.replicas[0].slowdown = 1e5
			m.run(second)
			m.replicas[0].slowdown = 1
			return m.measure(5*second, 5*second).share(0)
		}},
	}
	for _, clients := range []int{1, 16} {
		name := fmt.Sprintf("share of a replica that stays slow, %d clients", clients)
		scenarios = append(scenarios, scenario{name, 0, 3, func(m *model) float64 {
			m.add(4, 2, ms).replicas[0].slowdown = 10
			added(m, func() { m.caller().clients(clients) })
			return m.run(time.Minute).share(0)
		}})
	}
	runScenarios(t, scenarios)
}

// The calls that a replica refused while it was draining do not count against it once it is back.
func TestDrainedReplicaReturns(t *testing.T) {
	runScenarios(t, []scenario{
		{"share in the first second, after a long ejection", 25, 40, func(m *model) float64 {
			m.add(3, 8, ms).caller().arrivals(200).run(second)
			m.drain(m.replicas[0], 20*second)
			m.advertise(m.replicas[0])
			return m.run(second).share(0)
		}},
		// Two replicas can serve the load, but one cannot.
		{"longest response in a rolling drain, in milliseconds", 0, 250, func(m *model) (slowest float64) {
			m.add(3, 8, ms).caller().arrivals(300).run(second)
			for _, r := range m.replicas {
				m.drain(r, 4*second)
				slowest = max(slowest, m.result.slowest())
				m.advertise(r)
			}
			return slowest
		}},
	})
}
