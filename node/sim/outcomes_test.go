//go:build !race

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A faultCase is a fault that a one-minute run applies, mostly after 30 s, with its bounds for each network size.
type faultCase struct {
	what    string
	lines   string
	wanted  float64 // target for bounds.known; 0 if there is none
	bounded [4]bounds
}

// bounds are the limits that every run must meet, whatever its seed. They describe current behavior. Where known exceeds
// the target, or healthy exceeds 0, the detector falls short of its goal.
type bounds struct {
	known    float64 // seconds until 99% of the observers detect the failure; 0 for no bound
	healthy  int     // false deaths declared by healthy nodes
	harmed   int     // false deaths declared by affected nodes
	messages float64 // per node and second
}

// A size is a network that each fault is applied to.
type size struct {
	nodes, view, seeds int
	column             int // index into faultCase.bounded
}

// sizes returns the networks of the current tier. Those of 100 and 400 nodes are larger than their views.
func sizes() []size {
	beyondView := size{nodes: 100, view: smallView, seeds: 1, column: 3}
	long := []size{{nodes: 32, seeds: 2}, beyondView}
	soak := []size{{nodes: 32, seeds: 4}, {nodes: 128, seeds: 1, column: 1}, beyondView, {nodes: 400, seeds: 1, column: 2}}
	return testenv.ByTier(nil, long, soak)
}

// Each row has the bounds for 32, 128, 400 and 100 nodes, in that order. Each bound is {known, healthy, harmed,
// messages}.
var faultCases = []faultCase{
	{"nothing", "", 0, [4]bounds{{0, 0, 0, 7}, {0, 0, 0, 7}, {0, 0, 0, 6}, {0, 0, 0, 6}}},
	{"1 % of messages lost", "loss 1%", 0, [4]bounds{{0, 1, 0, 8}, {0, 1, 0, 9}, {0, 4, 0, 9}, {0, 1, 0, 7}}},
	{"killed", "at 30s kill 10%", 2, [4]bounds{{2, 0, 0, 8}, {2, 0, 0, 9}, {2, 0, 0, 11}, {2, 0, 0, 9}}},
	{"stopped", "at 30s stop 10%", 5, [4]bounds{{6, 0, 0, 9}, {6, 0, 0, 13}, {7, 0, 0, 17}, {7, 0, 0, 11}}},
	{"stalled", "at 30s stall 5%", 8, [4]bounds{{9, 0, 0, 8}, {9, 0, 0, 11}, {10, 0, 0, 12}, {10, 0, 0, 8}}},
	{"blocked for 8 s of 9", "at 30s block 12% for 8s every 9s", 0, [4]bounds{{7, 0, 0, 29}, {6, 0, 0, 37}, {7, 0, 0, 54}, {7, 0, 0, 32}}},
	{"blocked for 2 s, 16 ms apart", "at 30s block 12% for 2048ms every 2064ms", 0, [4]bounds{{0, 0, 0, 32}, {0, 0, 0, 68}, {0, 0, 0, 82}, {0, 0, 0, 42}}},
	{"port cut", "at 30s close 5%", 0, [4]bounds{{0, 0, 0, 10}, {0, 0, 0, 17}, {0, 80, 0, 35}, {0, 5, 0, 15}}},
	{"port cut for 5 s of 10", "at 30s close 5% for 5s every 10s", 0, [4]bounds{{0, 0, 0, 14}, {0, 0, 0, 27}, {0, 80, 0, 43}, {0, 5, 0, 17}}},
	{"port rejects", "at 30s reject 5%", 0, [4]bounds{{0, 0, 0, 10}, {0, 0, 0, 12}, {0, 80, 0, 25}, {0, 5, 0, 9}}},
}

// TestOutcomes is the specification of failure detection: it bounds the outcome of each fault, whatever the mechanism.
// With -v it prints the simulated detection times of docs/reference/performance.md. OUTCOMES_SEEDS sets the number of
// seeds per row.
func TestOutcomes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	t.Log("| fault | nodes | 99 % know after, s | wanted | false verdicts by the healthy | by others | messages |")
	for _, f := range faultCases {
		for _, s := range sizes() {
			t.Run(fmt.Sprintf("%s/%d", f.what, s.nodes), func(t *testing.T) {
				t.Parallel()
				f.play(t, s, f.bounded[s.column])
			})
		}
	}
}

// play runs one row of the table, and checks each run against the bounds.
func (f faultCase) play(t *testing.T, s size, b bounds) {
	var worst bounds
	p := plan(fmt.Sprintf("nodes %d\njoined\nlength 1m\n%s", s.nodes, f.lines))
	p.View = s.view
	for seed := range envInt("OUTCOMES_SEEDS", s.seeds) {
		got := outcomeOf(play(t, p, uint64(seed)+1))
		tooSlow := b.known > 0 && got.known > b.known
		if tooSlow || got.healthy > b.healthy || got.harmed > b.harmed || got.messages > b.messages {
			t.Errorf("seed %d: got %+v, want at most %+v", seed+1, got, b)
		}
		worst = bounds{
			known:    max(worst.known, got.known),
			healthy:  max(worst.healthy, got.healthy),
			harmed:   max(worst.harmed, got.harmed),
			messages: max(worst.messages, got.messages),
		}
	}
	t.Logf("\n| %s | %d | %.1f | %g | %d | %d | %.1f |", f.what, s.nodes, worst.known, f.wanted, worst.healthy, worst.harmed, worst.messages)
}

// outcomeOf summarizes a run. A failure that is still undetected at the end counts as one hour.
func outcomeOf(r *Report) bounds {
	b := bounds{healthy: r.False.DeadHealthy, harmed: r.False.Dead - r.False.DeadHealthy, messages: r.Cost[len(r.Cost)-1].MessagesS}
	for _, d := range r.Detection {
		if d.Dead.P99 == nil {
			b.known = time.Hour.Seconds()
		} else {
			b.known = max(b.known, *d.Dead.P99)
		}
	}
	return b
}
