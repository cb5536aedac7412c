package balance

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A scenario measures one figure, which must be between low and high for every seed. Its function builds the model:
// add(count, workers, RTT) adds replicas, which are numbered from 0 in that order. Then clients(n) keeps n calls in
// flight or arrivals(n) starts n per second, and measure(warmUp, length) returns the result.
type scenario struct {
	name      string
	low, high float64
	figure    func(*model) float64
}

var unbounded = math.Inf(1)

// runScenarios runs each scenario as a subtest, with a new model for each seed.
func runScenarios(t *testing.T, scenarios []scenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			var figures []float64
			for seed := range testenv.ByTier[uint64](1, 2, 100) {
				m := newModel(seed)
				figure := s.figure(m)
				figures = append(figures, figure)
				if !(figure >= s.low && figure <= s.high) { // also fails for NaN
					t.Errorf("seed %d: got %.1f, want %g to %g: %v", seed, figure, s.low, s.high, m.result)
				}
			}
			slices.Sort(figures)
			t.Logf("lowest %.1f, median %.1f, highest %.1f", figures[0], figures[len(figures)/2], figures[len(figures)-1])
		})
	}
}

// B10: under load, the replicas deliver nearly what they can. Each row gives the fewest successful calls per second.
// The capacity to compare with is the total number of workers divided by the work per call, 40 ms by default.
func TestCapacityIsUsed(t *testing.T) {
	testenv.Long(t)
	runScenarios(t, []scenario{
		{"equal replicas", 92, unbounded, func(m *model) float64 {
			return m.add(12, 2, ms).fixedWork(250*ms).caller().clients(48).measure(3*second, 6*second).rate()
		}},
		{"mixed requests", 80, unbounded, func(m *model) float64 {
			return m.add(4, 2, ms).bimodal(20*ms, 0.1, 30).caller().clients(16).measure(2*second, time.Minute).rate()
		}},
		{"near replica is full", 90, unbounded, func(m *model) float64 {
			return m.oneNearFiveFar(2).fixedWork(120*ms).caller().clients(24).measure(4*second, 6*second).rate()
		}},
		{"random work", 250, unbounded, func(m *model) float64 {
			return m.oneNearFiveFar(2).exponential(40*ms).caller().clients(24).measure(5*second, 20*second).rate()
		}},
		{"lasting overload", 80, unbounded, func(m *model) float64 {
			return m.oneNearFiveFar(2).exponential(120*ms).caller().clients(24).measure(10*time.Minute, time.Minute).rate()
		}},
		{"calls of seconds", 3.5, unbounded, func(m *model) float64 {
			return m.oneNearFiveFar(2).fixedWork(3*second).caller().clients(24).measure(2*time.Minute, 2*time.Minute).rate()
		}},
		{"ten methods", 240, unbounded, func(m *model) float64 {
			m.method = func() string { return fmt.Sprint(m.random.IntN(10)) }
			return m.oneNearFiveFar(2).caller().clients(24).measure(10*second, 20*second).rate()
		}},
		{"three groups", 220, unbounded, func(m *model) float64 {
			return m.add(1, 2, ms).add(1, 2, 20*ms).add(3, 2, 80*ms).caller().clients(48).measure(5*second, 10*second).rate()
		}},
		{"two near replicas are full", 72, unbounded, func(m *model) float64 {
			return m.add(2, 1, ms).add(2, 1, 80*ms).fixedWork(50*ms).caller().clients(16).measure(5*second, 20*second).rate()
		}},
		{"twelve near replicas are full", 1000, unbounded, func(m *model) float64 {
			return m.add(12, 2, ms).add(12, 2, 20*ms).exponential(40*ms).caller().clients(144).measure(5*second, 5*second).rate()
		}},
		{"many light callers", 100, unbounded, func(m *model) float64 {
			m.oneNearFiveFar(2)
			for range 8 {
				m.caller().clients(1)
			}
			return m.measure(10*second, 20*second).rate()
		}},
	})
}

// B10: calls avoid queues and slow replicas. Each row gives the lowest and highest allowed figure, which is a response
// time in milliseconds for p99, and a percentage of the calls for share and topShare.
func TestDelaysAreAvoided(t *testing.T) {
	runScenarios(t, []scenario{
		{"arrivals exceed the near replica", 0, 600, func(m *model) float64 {
			return m.oneNearFiveFar(2).fixedWork(120*ms).caller().arrivals(50).measure(4*second, 30*second).p99()
		}},
		{"arrivals exceed the near replica, random work", 0, 800, func(m *model) float64 {
			return m.oneNearFiveFar(2).exponential(40*ms).caller().arrivals(150).measure(5*second, 30*second).p99()
		}},
		{"near replica stays in use", 70, 90, func(m *model) float64 {
			return m.oneNearFiveFar(8).caller().arrivals(240).measure(5*second, 20*second).share(0)
		}},
		{"callers arrive one by one", 0, 400, func(m *model) float64 {
			m.oneNearFiveFar(4).exponential(20 * ms)
			for range 20 {
				m.caller().arrivals(20).run(second)
			}
			return m.measure(5*second, 20*second).p99()
		}},
		{"six callers spread evenly", 0, 10.8, func(m *model) float64 {
			m.add(12, 2, ms).fixedWork(200 * ms)
			for range 6 {
				m.caller().arrivals(14)
			}
			return m.measure(3*second, 12*second).topShare()
		}},
		{"slow replica, light load", 0, 2, func(m *model) float64 {
			m.add(4, 2, ms).replicas[0].slowdown = 10
			return m.caller().clients(1).measure(3*second, 8*second).share(0)
		}},
		{"slow replica, full load", 0, 1, func(m *model) float64 {
			m.add(4, 2, ms).fixedWork(80 * ms).replicas[0].slowdown = 10
			return m.caller().clients(16).measure(4*second, 6*second).share(0)
		}},
		{"slow replica, random work", 0, 10, func(m *model) float64 {
			m.add(4, 8, ms).exponential(10 * ms).replicas[0].slowdown = 10
			return m.caller().clients(1).measure(5*second, 30*second).share(0)
		}},
		{"slow replica recovers", 20, 30, func(m *model) float64 {
			m.add(4, 2, ms).replicas[0].slowdown = 10
			m.caller().clients(2).run(10 * second)
			m.replicas[0].slowdown = 1
			return m.measure(8*second, 5*second).share(0)
		}},
		{"one replica skips the work", 0, 30, func(m *model) float64 {
			m.add(4, 2, ms).replicas[0].slowdown = 0
			return m.caller().clients(1).run(10 * second).share(0)
		}},
		{"near replica turns slow", 0, 5, func(m *model) float64 {
			m.oneNearFiveFar(8).caller().clients(2).run(5 * second)
			m.replicas[0].slowdown = 10
			return m.measure(5*second, 3*time.Minute).share(0)
		}},
		{"near replica was always slow", 0, 5, func(m *model) float64 {
			m.oneNearFiveFar(8).replicas[0].slowdown = 10
			return m.caller().clients(4).measure(10*second, 20*second).share(0)
		}},
		{"near replica hangs", 0, 5, func(m *model) float64 {
			m.oneNearFiveFar(8).caller().arrivals(50).run(5 * second)
			m.replicas[0].slowdown = 1e5
			return m.measure(2*second, 20*second).share(0)
		}},
	})
}

// B10: only queuing or failures send calls to distant replicas. Each row gives the lowest and highest allowed
// percentage of the calls that go there.
func TestCallsStayNear(t *testing.T) {
	scenarios := []scenario{
		{"light load", 0, 0, func(m *model) float64 {
			return m.oneNearFiveFar(2).caller().clients(2).run(time.Minute).shareFrom(1)
		}},
		{"tunnels", 0, 0, func(m *model) float64 {
			return m.oneNearFiveFar(2).tunnels(second).caller().clients(50).run(time.Minute).shareFrom(1)
		}},
		{"queue is shorter than the detour", 0, 0, func(m *model) float64 {
			return m.add(1, 2, ms).add(5, 2, 200*ms).caller().clients(8).run(30 * second).shareFrom(1)
		}},
		{"near replicas differ in size", 0, 1, func(m *model) float64 {
			return m.add(1, 2, ms).oneNearFiveFar(64).caller().clients(32).run(10 * second).shareFrom(2)
		}},
		{"after an overload", 0, 1, func(m *model) float64 {
			c := m.oneNearFiveFar(2).caller().clients(24)
			m.run(10 * second)
			m.stopLoad()
			return c.clients(2).measure(3*second, 5*second).shareFrom(1)
		}},
		{"after a slow period", 0, 1, func(m *model) float64 {
			m.oneNearFiveFar(16).caller().clients(8).run(5 * second)
			m.replicas[0].slowdown = 10
			m.run(10 * second)
			m.replicas[0].slowdown = 1
			return m.measure(8*second, 5*second).shareFrom(1)
		}},
		{"after one UNAVAILABLE", 0, 0, func(m *model) float64 {
			m.oneNearFiveFar(2).caller().clients(1).run(second)
			m.replicas[0].failRate, m.replicas[0].failure = 1, Unavailable
			m.run(200 * ms)
			m.replicas[0].failRate = 0
			return m.measure(2*second, 5*second).shareFrom(1)
		}},
		{"requests become expensive", 0, 3, func(m *model) float64 {
			m.oneNearFiveFar(64).caller().clients(12).run(5 * second)
			return m.fixedWork(200*ms).measure(5*second, 30*second).shareFrom(1)
		}},
		{"beside long polls that time out", 0, 5, func(m *model) float64 {
			m.deadline = 3 * second
			m.method = func() string { return []string{"Get", "Poll"}[m.random.IntN(2)] }
			m.work = func(method string) time.Duration {
				return map[string]time.Duration{"Get": 20 * ms, "Poll": 4 * second}[method]
			}
			m.only = "Get"
			return m.oneNearFiveFar(64).caller().arrivals(6).measure(30*second, 2*time.Minute).shareFrom(1)
		}},
		{"methods alternate", 0, 0, func(m *model) float64 {
			m.method = func() string { return []string{"Get", "Scan"}[m.now/(3*second)%2] }
			m.work = func(method string) time.Duration {
				return map[string]time.Duration{"Get": 5 * ms, "Scan": 70 * ms}[method]
			}
			return m.oneNearFiveFar(8).caller().clients(2).run(20 * second).shareFrom(1)
		}},
	}
	// A fifth of the requests fail at every replica, so going farther would not help.
	for name, failure := range map[string]Outcome{"INTERNAL": Failed, "UNAVAILABLE": Unavailable} {
		scenarios = append(scenarios, scenario{name + " everywhere", 0, 5, func(m *model) float64 {
			m.poison, m.failure = 0.2, failure
			return m.oneNearFiveFar(2).caller().clients(2).measure(16*second, time.Minute).shareFrom(1)
		}})
	}
	// The near replica has a worker for every client, so a long response is never a queue.
	for name, work := range map[string]func(*model) *model{
		"exponential":  func(m *model) *model { return m.exponential(150 * ms) },
		"log-normal":   func(m *model) *model { return m.logNormal(150 * ms) },
		"rarely long":  func(m *model) *model { return m.bimodal(40*ms, 0.1, 30) },
		"rarely short": func(m *model) *model { return m.bimodal(150*ms, 0.05, 0.01) },
	} {
		for _, clients := range []int{1, 12, 100} {
			scenarios = append(scenarios, scenario{fmt.Sprintf("%s work, %d clients", name, clients), 0, 3, func(m *model) float64 {
				return work(m).oneNearFiveFar(100).caller().clients(clients).run(20 * time.Minute / time.Duration(clients)).shareFrom(1)
			}})
		}
	}
	runScenarios(t, scenarios)
}

// B10: a replica that fails gets few calls until it recovers. Each row gives the lowest and highest allowed percentage
// of failed calls, or of the calls to replica 0 if its name starts with "share". Failing at once therefore attracts no
// calls, and providers report no load figures that they could forge.
func TestFailuresAreAvoided(t *testing.T) {
	// errorsWith starts perSecond calls per second. After a warm-up, it makes the first failing replicas fail at
	// failRate, and returns the percentage of the calls that fail during length.
	errorsWith := func(m *model, failing int, failRate, perSecond float64, length time.Duration) float64 {
		m.caller().arrivals(perSecond).run(2 * second)
		for _, r := range m.replicas[:failing] {
			r.failRate = failRate
		}
		return m.run(length).errorPercent()
	}
	runScenarios(t, []scenario{
		{"one of four fails", 0, 4, func(m *model) float64 { return errorsWith(m.add(4, 2, ms), 1, 1, 80, 6*second) }},
		{"one of four fails half of its calls", 0, 4, func(m *model) float64 {
			return errorsWith(m.add(4, 2, ms), 1, 0.5, 80, 6*second)
		}},
		{"three of four fail", 0, 6, func(m *model) float64 { return errorsWith(m.add(4, 8, ms), 3, 1, 80, 30*second) }},
		{"ten of twelve fail", 0, 8, func(m *model) float64 { return errorsWith(m.add(12, 8, ms), 10, 1, 200, 30*second) }},
		{"a call per second", 0, 20, func(m *model) float64 { return errorsWith(m.add(4, 2, ms), 1, 1, 1, 5*time.Minute) }},
		{"the near one fails", 0, 15, func(m *model) float64 { return errorsWith(m.oneNearFiveFar(2), 1, 1, 25, 6*second) }},
		{"a third of the near one's calls", 0, 8, func(m *model) float64 {
			return errorsWith(m.oneNearFiveFar(8), 1, 0.33, 80, 30*second)
		}},
		{"two whole groups", 0, 10, func(m *model) float64 {
			return errorsWith(m.add(2, 8, ms).add(2, 8, 20*ms).add(2, 8, 80*ms), 4, 1, 80, 30*second)
		}},
		{"a seventh of the near one's calls", 0, 10, func(m *model) float64 {
			return errorsWith(m.oneNearFiveFar(8), 1, 0.15, 20, 5*time.Minute)
		}},
		{"twenty methods", 0, 5, func(m *model) float64 {
			m.method = func() string { return fmt.Sprint(m.random.IntN(20)) }
			return errorsWith(m.add(4, 2, ms), 1, 1, 80, 30*second)
		}},
		{"the near one lacks one method in ten", 0, 2, func(m *model) float64 {
			m.method = func() string { return fmt.Sprint(m.random.IntN(10)) }
			m.oneNearFiveFar(8).replicas[0].lacks = "0"
			return m.caller().arrivals(30).run(time.Minute).errorPercent()
		}},
		{"long tunnels", 0, 10, func(m *model) float64 {
			return errorsWith(m.add(4, 64, ms).tunnels(time.Hour), 1, 1, 20, 10*second)
		}},
		{"the near one sheds load", 0, 1, func(m *model) float64 {
			return m.oneNearFiveFar(8).shedding().caller().arrivals(400).measure(4*second, 10*second).errorPercent()
		}},
		{"share of the near one while it sheds load", 30, 50, func(m *model) float64 {
			return m.oneNearFiveFar(8).shedding().caller().arrivals(400).measure(4*second, 10*second).share(0)
		}},
		{"both of two shed load", 0, 25, func(m *model) float64 {
			return m.add(1, 8, ms).add(1, 8, 20*ms).shedding().caller().arrivals(300).measure(4*second, 30*second).errorPercent()
		}},
		{"overload with deadlines", 0, 4, func(m *model) float64 {
			m.deadline = second
			return m.oneNearFiveFar(2).fixedWork(120 * ms).caller().arrivals(50).run(30 * second).errorPercent()
		}},
		{"overload with short deadlines", 0, 6, func(m *model) float64 {
			m.deadline = 250 * ms
			return m.add(1, 2, ms).add(2, 64, 60*ms).fixedWork(100*ms).caller().arrivals(40).measure(10*second, 30*second).errorPercent()
		}},
		{"share after recovery", 20, 30, func(m *model) float64 {
			errorsWith(m.add(4, 2, ms), 1, 1, 80, 30*second)
			m.replicas[0].failRate = 0
			return m.measure(5*second, 3*second).share(0)
		}},
	})
}

// B10, M13: a caller opens the connections that its load needs, and a burst waits briefly for them. Each row names its
// figure, and gives the lowest and highest allowed value. Shares are percentages.
func TestConnectionsFollowTheLoad(t *testing.T) {
	connections := func(c *caller) float64 {
		c.run(2 * second)
		return float64(c.connections)
	}
	runScenarios(t, []scenario{
		{"connections for one call", 1, 1, func(m *model) float64 { return connections(m.add(12, 2, ms).caller().burst(1, 0)) }},
		{"connections for a light load", MinWidth, MinWidth, func(m *model) float64 {
			return connections(m.add(12, 2, ms).oneNearFiveFar(2).caller().clients(2))
		}},
		{"connections for a heavy load", MaxWidth, MaxWidth, func(m *model) float64 {
			return connections(m.add(100, 2, ms).caller().clients(200))
		}},
		{"providers after the load", MinWidth, MinWidth, func(m *model) float64 {
			c := m.add(20, 2, ms).caller().clients(40)
			m.run(second)
			m.stopLoad()
			return float64(len(c.clients(1).measure(35*second, 10*second).calls))
		}},
		{"largest share of a pool", 0, 9, func(m *model) float64 {
			return m.add(12, 64, 100*ms).tunnels(time.Hour).caller().burst(100, 0).run(2 * second).topShare()
		}},
		{"largest share of a growing pool", 0, 9, func(m *model) float64 {
			return m.add(12, 64, ms).tunnels(time.Hour).caller().burst(100, 30*ms).run(4 * second).topShare()
		}},
		{"seconds that a burst waits", 0.5, 1, func(m *model) float64 {
			m.add(12, 64, ms).replicas[3].silent = true
			return m.tunnels(time.Hour).caller().burst(100, 0).run(3 * second).held.Seconds()
		}},
		{"seconds that a single call waits", 0, 0, func(m *model) float64 {
			return m.add(12, 64, 50*ms).tunnels(time.Hour).caller().burst(20, 300*ms).measure(200*ms, 10*second).held.Seconds()
		}},
	})
}
