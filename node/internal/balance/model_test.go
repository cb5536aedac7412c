package balance

import (
	"container/heap"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	ms     = time.Millisecond
	second = time.Second
)

var epoch = time.Unix(1e9, 0)

// A replica is a backend with a fixed number of workers and one queue.
type replica struct {
	rtt      time.Duration
	free     []time.Duration // when each worker is next free
	slowdown float64
	failRate float64
	failure  Outcome
	lacks    string // a method that always fails
	sheds    bool   // it fails a call instead of queuing it
	silent   bool   // connection attempts get no answer

	absent    bool // callers do not know of it
	withdrawn bool // callers list it as unhealthy
	coldCalls int  // calls that it must still serve to be warm; see warmUpCalls
}

// A cold replica takes coldFactor times as long at first, and speeds up evenly over warmUpCalls calls.
const (
	coldFactor  = 5
	warmUpCalls = 100
)

// A model runs callers and replicas in virtual time.
type model struct {
	random   *rand.Rand
	now      time.Duration
	events   events
	replicas []*replica
	callers  []*caller

	// These describe the requests.
	method   func() string
	work     func(method string) time.Duration
	deadline time.Duration
	success  Outcome
	poison   float64 // the fraction that fails everywhere
	failure  Outcome // the outcome of poisoned calls

	only       string // if set, results cover only this method
	generation int    // load ends when this changes
	result     *result
}

type event struct {
	at time.Duration
	do func()
}

type events []event

func (e *events) Len() int           { return len(*e) }
func (e *events) Less(i, j int) bool { return (*e)[i].at < (*e)[j].at }
func (e *events) Swap(i, j int)      { (*e)[i], (*e)[j] = (*e)[j], (*e)[i] }
func (e *events) Push(x any)         { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// newModel returns a model without replicas or callers. By default, each call needs 40 ms of work.
func newModel(seed uint64) *model {
	m := &model{random: rand.New(rand.NewPCG(seed, 73)), success: Succeeded, failure: Failed, result: &result{calls: map[int]int{}}}
	m.method = func() string { return "Do" }
	return m.fixedWork(40 * ms)
}

func (m *model) time() time.Time { return epoch.Add(m.now) }

// after schedules do for when d has passed.
func (m *model) after(d time.Duration, do func()) { heap.Push(&m.events, event{m.now + d, do}) }

func scale(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }

// add adds count replicas with the given number of workers each.
func (m *model) add(count, workers int, rtt time.Duration) *model {
	for range count {
		m.replicas = append(m.replicas, &replica{rtt: rtt, free: make([]time.Duration, workers), slowdown: 1, failure: Failed})
	}
	return m
}

// oneNearFiveFar adds one replica at an RTT of 1 ms and five at 21 ms, with the given number of workers each.
func (m *model) oneNearFiveFar(workers int) *model {
	return m.add(1, workers, ms).add(5, workers, 21*ms)
}

// shedding makes all replicas fail calls instead of queuing them.
func (m *model) shedding() *model {
	for _, r := range m.replicas {
		r.sheds = true
	}
	return m
}

// draw sets the work of each call to typical times a value that factor returns.
func (m *model) draw(typical time.Duration, factor func() float64) *model {
	m.work = func(string) time.Duration { return scale(typical, factor()) }
	return m
}

// fixedWork, exponential and logNormal set the distribution of the work per call.
func (m *model) fixedWork(d time.Duration) *model { return m.draw(d, func() float64 { return 1 }) }

func (m *model) exponential(mean time.Duration) *model { return m.draw(mean, m.random.ExpFloat64) }

func (m *model) logNormal(median time.Duration) *model {
	return m.draw(median, func() float64 { return math.Exp(m.random.NormFloat64()) })
}

// bimodal multiplies the work of a fraction of the calls by a factor.
func (m *model) bimodal(usual time.Duration, fraction, factor float64) *model {
	return m.draw(usual, func() float64 {
		if m.random.Float64() < fraction {
			return factor
		}
		return 1
	})
}

// tunnels makes the calls streams that last for the given time.
func (m *model) tunnels(life time.Duration) *model {
	m.success = Streamed
	return m.fixedWork(life)
}

// A caller drives one policy.
type caller struct {
	*model
	policy      Policy
	providers   []*Provider
	blocked     []func()
	connections int
}

// caller adds a caller, which shuffles each group every 30 s as a node does.
func (m *model) caller() *caller {
	c := &caller{model: m}
	for i, r := range m.replicas {
		c.providers = append(c.providers, &Provider{Target: Target{ID: pki.ID{byte(i)}, Tier: int(r.rtt), RTT: r.rtt}})
	}
	var shuffle func()
	shuffle = func() {
		m.random.Shuffle(len(c.providers), reflect.Swapper(c.providers))
		slices.SortStableFunc(c.providers, func(a, b *Provider) int { return a.Tier - b.Tier })
		c.list()
		m.after(30*second, shuffle)
	}
	shuffle()
	m.callers = append(m.callers, c)
	return c
}

// list gives the policy the replicas that are not absent.
func (c *caller) list() {
	var healthy, unhealthy []*Provider
	for _, v := range c.providers {
		r := c.replicas[v.ID[0]]
		v.Unhealthy = r.withdrawn
		switch {
		case r.absent:
		case r.withdrawn:
			unhealthy = append(unhealthy, v)
		default:
			healthy = append(healthy, v)
		}
	}
	c.policy.Set(c.time(), append(healthy, unhealthy...))
}

// advertise makes a replica available to all callers.
func (m *model) advertise(r *replica) {
	r.absent = false
	r.withdrawn = false
	r.failRate = 0
	for _, c := range m.callers {
		c.list()
	}
}

// drain makes a replica refuse all calls. It runs the model until the callers learn of that, after the delay.
func (m *model) drain(r *replica, delay time.Duration) {
	r.failRate, r.failure = 1, Refused
	m.run(delay)
	r.withdrawn = true
	for _, c := range m.callers {
		c.list()
	}
}

// wake retries the calls that wait for a provider.
func (c *caller) wake() {
	blocked := c.blocked
	c.blocked = nil
	for _, pick := range blocked {
		pick()
	}
}

// connect opens the connections that the policy asks for. Each takes three round trips and up to 5 ms.
func (c *caller) connect() {
	for _, v := range c.policy.TakeWanted() {
		c.connections++
		if r := c.replicas[v.ID[0]]; !r.silent {
			c.after(3*r.rtt+scale(5*ms, c.random.Float64()), func() {
				v.SetState(c.time(), Ready)
				c.wake()
			})
		}
	}
}

// call makes one call, and calls done at its end.
func (c *caller) call(done func()) {
	call := &Call{Method: c.method()}
	began := c.now
	result := c.result // the call counts toward the run in which it began
	var pick func()
	pick = func() {
		d := c.policy.Pick(c.time(), call)
		if c.policy.Wants() {
			c.connect()
		}
		if d.Wait {
			c.blocked = append(c.blocked, pick)
			if len(c.blocked) == 1 { // one timer wakes all waiting calls
				c.after(d.Until.Sub(c.time()), c.wake)
			}
			return
		}
		index := int(d.Provider.ID[0])
		poisoned := c.random.Float64() < c.poison
		took, outcome := c.serve(c.replicas[index], call.Method, poisoned)
		if !poisoned && (c.only == "" || c.only == call.Method) {
			result.add(index, c.now-began, took, outcome != c.success)
		}
		c.after(took, func() {
			if c.policy.Finish(c.time(), call, outcome) {
				c.wake()
			}
			done()
		})
	}
	pick()
}

// serve runs a call on a replica, and returns its duration and outcome.
func (m *model) serve(r *replica, method string, poisoned bool) (time.Duration, Outcome) {
	travel := r.rtt + scale(ms/2, m.random.ExpFloat64())
	if poisoned {
		return travel, m.failure
	}
	if m.random.Float64() < r.failRate || method == r.lacks {
		return travel, r.failure
	}
	// The call goes to the worker that is free first.
	worker := slices.Index(r.free, slices.Min(r.free))
	if r.sheds && r.free[worker] > m.now {
		return travel, Failed
	}
	if m.deadline > 0 && r.free[worker] > m.now+m.deadline {
		return m.deadline, TimedOut
	}
	coldness := 1 + (coldFactor-1)*float64(r.coldCalls)/warmUpCalls
	r.coldCalls = max(0, r.coldCalls-1)
	r.free[worker] = max(r.free[worker], m.now) + scale(m.work(method), r.slowdown*coldness)
	if took := r.free[worker] - m.now + travel; m.deadline == 0 || took < m.deadline {
		return took, m.success
	}
	return m.deadline, TimedOut
}

// clients starts clients that each make one call after another.
func (c *caller) clients(count int) *caller {
	generation := c.generation
	var next func()
	next = func() {
		if generation == c.generation {
			c.call(next)
		}
	}
	for range count {
		c.after(0, next)
	}
	return c
}

// arrivals starts calls at random times, whether or not earlier ones have ended.
func (c *caller) arrivals(perSecond float64) *caller {
	generation := c.generation
	var next func()
	next = func() {
		if generation == c.generation {
			c.call(func() {})
			c.after(scale(second, c.random.ExpFloat64()/perSecond), next)
		}
	}
	c.after(0, next)
	return c
}

// burst starts a number of calls, with a gap between them.
func (c *caller) burst(count int, gap time.Duration) *caller {
	for i := range count {
		c.after(time.Duration(i)*gap, func() { c.call(func() {}) })
	}
	return c
}

// stopLoad stops all clients and arrivals that have been started so far.
func (m *model) stopLoad() { m.generation++ }

// run advances the time, and describes the calls that began meanwhile.
func (m *model) run(length time.Duration) *result {
	m.result = &result{length: length, calls: map[int]int{}}
	end := m.now + length
	for m.events[0].at < end {
		e := heap.Pop(&m.events).(event)
		m.now = e.at
		e.do()
	}
	m.now = end
	slices.Sort(m.result.times)
	return m.result
}

// measure runs a warm-up, and then describes the calls of the given period.
func (m *model) measure(warmUp, length time.Duration) *result {
	m.run(warmUp)
	return m.run(length)
}

// A result describes the calls that began during one run.
type result struct {
	length        time.Duration
	calls         map[int]int // by replica
	total, failed int
	times         []time.Duration
	held          time.Duration // the longest wait for a provider
}

func (r *result) add(replica int, held, took time.Duration, failed bool) {
	r.calls[replica]++
	r.total++
	r.held = max(r.held, held)
	r.times = append(r.times, held+took)
	if failed {
		r.failed++
	}
}

// rate returns the successful calls per second, errorPercent the percentage of failed calls, and p99 the 99th
// percentile of the response time in milliseconds.
func (r *result) rate() float64         { return float64(r.total-r.failed) / r.length.Seconds() }
func (r *result) errorPercent() float64 { return 100 * float64(r.failed) / float64(r.total) }
func (r *result) p99() float64          { return r.times[len(r.times)*99/100].Seconds() * 1000 }

// slowest returns the longest response time in milliseconds.
func (r *result) slowest() float64 { return slices.Max(r.times).Seconds() * 1000 }

// share returns the percentage of the calls that went to one replica.
func (r *result) share(replica int) float64 {
	return 100 * float64(r.calls[replica]) / float64(r.total)
}

// shareFrom returns the percentage of the calls that went to a replica or to later ones.
func (r *result) shareFrom(first int) (percent float64) {
	for replica := range r.calls {
		if replica >= first {
			percent += r.share(replica)
		}
	}
	return percent
}

// topShare returns the largest share.
func (r *result) topShare() (percent float64) {
	for replica := range r.calls {
		percent = max(percent, r.share(replica))
	}
	return percent
}

func (r *result) String() string {
	return fmt.Sprintf("%.0f calls/s, %.1f%% errors, p99 %.0f ms, calls per replica %v", r.rate(), r.errorPercent(), r.p99(), r.calls)
}
