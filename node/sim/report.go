package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// A phase is a part of a run, with its traffic counters.
type phase struct {
	name        string
	from        int64
	nodeSeconds int
	messages    int
	bytes       int
	turns       int
	kinds       tally
}

func (w *world) currentPhase() *phase { return &w.phases[len(w.phases)-1] }

func (w *world) beginPhase(name string) { w.phases = append(w.phases, phase{name: name, from: w.now}) }

// endJoining ends the "joining" phase and begins the "quiet" one, unless an action has already begun
// another.
func (w *world) endJoining() {
	if w.currentPhase().name == "joining" {
		w.beginPhase("quiet")
	}
}

// A Report contains the results of a simulation run. A given plan and seed always produce the same
// report.
type Report struct {
	Label     string      `json:"label"` // identifies the run; empty if the scenario has only one
	Seed      uint64      `json:"seed"`
	Nodes     int         `json:"nodes"`
	LengthS   float64     `json:"length_s"`
	Settled   []Settled   `json:"settled"`
	Detection []Detection `json:"detection"`
	False     False       `json:"false"`
	Cost      []Cost      `json:"cost"`
	Overlay   []Overlay   `json:"overlay"`
	Orders    []Presence  `json:"orders"`
	Checks    Checks      `json:"checks"`
}

// A Cost reports the traffic sent per running node per second during one phase of a run. It
// includes requests and responses, measured by their encoded size.
type Cost struct {
	Phase     string  `json:"phase"`
	FromS     float64 `json:"from_s"`
	ToS       float64 `json:"to_s"`
	MessagesS float64 `json:"messages_s"`
	BytesS    float64 `json:"bytes_s"`
	TurnsS    float64 `json:"turns_s"` // state machine steps per second
	Kinds     []Kind  `json:"kinds"`   // breakdown by message type
}

// A Detection reports how quickly the network detected the node failures caused by one action.
// Detection times are in seconds since the failure.
type Detection struct {
	AtS     float64 `json:"at_s"`
	What    string  `json:"what"`
	Nodes   int     `json:"nodes"`
	First   Spread  `json:"first"`   // time until a failed node was first marked dead
	Dropped Spread  `json:"dropped"` // time until each active peer dropped its link to the node
	Late    Spread  `json:"late"`    // time until each observer removed the node from its query order
	Dead    Spread  `json:"dead"`    // time until each observer marked the node dead or forgot it
}

// A Spread summarizes a distribution of detection times. Never is the number of cases that went
// undetected. A percentile is nil if too few cases were detected to reach it.
type Spread struct {
	Cases  int      `json:"cases"`
	Never  int      `json:"never"`
	Median *float64 `json:"median_s"`
	P99    *float64 `json:"p99_s"`
	Max    *float64 `json:"max_s"`
}

// False counts false positives. A false positive occurs when a node that has been healthy for the
// last 30 seconds is marked dead or late by an observer that was not partitioned from it. If
// such a node leaves, marking it dead is a false positive too.
type False struct {
	Dead        int `json:"dead"`
	DeadHealthy int `json:"dead_healthy"` // like Dead, but counting only healthy observers
	Late        int `json:"late"`
	LateHealthy int `json:"late_healthy"`
}

// Checks reports how many invariant checks ran and how many failed.
type Checks struct {
	Done     int      `json:"done"`
	Failed   int      `json:"failed"`
	Failures []string `json:"failures"` // descriptions of the first ten failures
}

// report returns the results of the run so far. It first adds a final measurement.
func (w *world) report(seed uint64) *Report {
	w.measure()
	r := &Report{
		Label: w.plan.Label, Seed: seed, Nodes: w.plan.Nodes, LengthS: w.plan.Length.Seconds(), Settled: w.settled.rows,
		False:   w.mistakes,
		Overlay: w.overlays, Checks: Checks{w.checks.done, w.checks.failed, append([]string{}, w.checks.failures...)},
		Detection: []Detection{}, Orders: w.orders,
	}
	for i, p := range w.phases {
		to := w.now
		if i+1 < len(w.phases) {
			to = w.phases[i+1].from
		}
		r.Cost = append(r.Cost, p.cost(to))
	}
	for _, e := range w.episodes {
		r.Detection = append(r.Detection, e.detection())
	}
	return r
}

// cost returns the traffic of a phase that ended at the given time.
func (p *phase) cost(end int64) Cost {
	perNodeSecond := func(n int) float64 { return float64(n) / float64(max(1, p.nodeSeconds)) }
	return Cost{
		Phase: p.name, FromS: time.Duration(p.from).Seconds(), ToS: time.Duration(end).Seconds(),
		MessagesS: perNodeSecond(p.messages), BytesS: perNodeSecond(p.bytes), TurnsS: perNodeSecond(p.turns),
		Kinds: p.kinds.costs(p.nodeSeconds),
	}
}

// detection summarizes how long the observers took to detect the episode's failures. It leaves out the
// observers that failed themselves before they reached a verdict.
func (e *episode) detection() Detection {
	d := Detection{AtS: time.Duration(e.at).Seconds(), What: e.text, Nodes: e.subjects}
	var dropped, late, dead []int64
	firstBySubject := map[int]int64{}
	for _, h := range e.holdings {
		if h.void {
			continue
		}
		if h.active {
			dropped = append(dropped, h.dropped)
		}
		late = append(late, h.late)
		dead = append(dead, h.dead)
		if at, ok := firstBySubject[h.subject]; !ok || h.dead < at {
			firstBySubject[h.subject] = h.dead
		}
	}
	firsts := slices.Collect(maps.Values(firstBySubject)) // spread sorts them
	d.First = e.spread(firsts)
	d.Dropped = e.spread(dropped)
	d.Late = e.spread(late)
	d.Dead = e.spread(dead)
	return d
}

// spread summarizes the world times at which failures were detected, as seconds since the episode
// began. It sorts the slice, so undetected cases come last.
func (e *episode) spread(times []int64) Spread {
	s := Spread{Cases: len(times), Never: lists.Count(times, func(t int64) bool { return t == never })}
	slices.Sort(times)
	// percentile returns the time by which num/denom of the cases, rounded up, were detected.
	percentile := func(num, denom int) *float64 {
		if len(times) == 0 {
			return nil
		}
		t := times[(len(times)*num+denom-1)/denom-1]
		if t == never {
			return nil
		}
		return new(time.Duration(t - e.at).Seconds())
	}
	s.Median = percentile(1, 2)
	s.P99 = percentile(99, 100)
	s.Max = percentile(1, 1)
	return s
}
