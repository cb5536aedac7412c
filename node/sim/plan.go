package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
)

// Limits on the size and duration of a [Plan].
const (
	MaxNodes   = 100_000
	MaxLength  = 48 * time.Hour
	maxRegions = 64
)

// A Plan describes one simulation run: the network and the actions to apply to it. Use [Parse] to
// create a valid plan from your own scenario or from one returned by [Builtin].
type Plan struct {
	Label    string // identifies the run if the scenario has several, for example "P=10%"
	Nodes    int
	Length   time.Duration
	Join     time.Duration // period over which the nodes start
	Joined   bool          // start with an established network instead of simulating joins
	Token    bool          // all nodes join with one standing token of the first node
	Issuer   bool          // with Token, nodes join through the first node, or the oldest that is up
	Interval time.Duration // gossip.interval
	Period   time.Duration // signature.period
	Strict   bool          // stale.strict
	View     int           // view.size; 0 for the default
	Regions  []Region
	RTT      [][]time.Duration // symmetric matrix of round-trip times between regions
	Jitter   float64           // mean extra latency, as a fraction of the base latency
	Loss     float64           // fraction of messages to drop
	Actions  []Action          // in chronological order
}

// A Region is a simulated location. Nodes are assigned to regions at random, in proportion to
// Weight. A region of weight 0 has only the nodes that a join action adds to it.
type Region struct {
	Name   string
	Weight float64
}

// An Action is a scheduled step in a scenario, such as killing nodes or healing a partition.
type Action struct {
	At     time.Duration
	Verb   string
	Who    Selection
	Text   string        // the action as written in the scenario, without its time
	For    time.Duration // duration of a stop, block or close; 0 lasts until continue or heal
	Every  time.Duration // repeat interval of a stop, block or close, where 0 does not repeat; mean life for turnover
	Amount float64       // fraction of messages dropped (loss), or clock drift in seconds per second (skew)
	Offset time.Duration // clock offset for skew
	Count  int           // number of nodes that join adds
	Growth float64       // replaces Count with a fraction of Plan.Nodes
	Into   string        // name of the region to which join adds nodes; empty for random regions
	Over   time.Duration // period over which join starts the nodes
}

// A Selection chooses the nodes that an action applies to: a fraction of the eligible nodes, a
// fixed number of them, all of them, or those in one region.
type Selection struct {
	Share  float64
	Count  int
	All    bool
	Region int  // index into Plan.Regions, or -1 for any region
	Oldest bool // Share or Count takes the nodes that joined first, instead of random ones
}

// quietPlan returns the defaults that a scenario modifies: three regions and no actions.
func quietPlan() Plan {
	c := config.Default()
	p := Plan{
		Nodes: 1000, Length: 5 * time.Minute, Join: 30 * time.Second, Jitter: 0.1,
		Interval: c.Gossip.Interval, Period: c.Signature.Period,
	}
	p.Regions = []Region{{"a", 0.5}, {"b", 0.3}, {"c", 0.2}}
	const near, ab, ac, bc = time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond, 90 * time.Millisecond
	p.RTT = [][]time.Duration{{near, ab, ac}, {ab, near, bc}, {ac, bc, near}}
	return p
}

// labeled adds the name of the run to an error, if the scenario has several runs.
func (p *Plan) labeled(err error) error {
	if p.Label == "" {
		return err
	}
	return fmt.Errorf("run %s: %w", p.Label, err)
}

// regionNamed returns the index of a region, or -1 if there is none with that name.
func (p *Plan) regionNamed(name string) int {
	return slices.IndexFunc(p.Regions, func(r Region) bool { return r.Name == name })
}

// drawRegion returns the index of a random region, chosen in proportion to the weights.
func (p *Plan) drawRegion(r *rand.Rand) int {
	sum := 0.0
	for _, region := range p.Regions {
		sum += region.Weight
	}
	at := r.Float64() * sum
	for i, region := range p.Regions {
		at -= region.Weight
		if at < 0 {
			return i
		}
	}
	return len(p.Regions) - 1
}
