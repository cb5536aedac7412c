//go:build !race

package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// stableNetwork has been without faults for five minutes when the lines that follow it take effect.
const stableNetwork = "nodes 32\njoined\nlength 330s\n"

// slowLinks have round trips that are longer than the delay of a control probe.
const slowLinks = "region a 0.5\nregion b 0.5\nrtt a a 200ms\nrtt b b 200ms\nrtt a b 400ms\n"

// TestStableNetwork prints detection times, false deaths and idle cost after five stable minutes, over
// STABLE_SEEDS seeds. It compares versions of the protocol; TestOutcomes asserts the bounds.
func TestStableNetwork(t *testing.T) {
	seeds := uint64(number("STABLE_SEEDS", 0))
	if seeds == 0 {
		t.Skip("set STABLE_SEEDS")
	}
	testenv.Long(t)
	t.Log("| fault | until 99% know: median, mean, worst (s) | false deaths |")
	for _, f := range [][2]string{
		{"killed", "at 5m kill 1"},
		{"one suspended", "at 5m stop 1"},
		{"10% suspended", "at 5m stop 10%"},
		{"stalled", "at 5m stall 1"},
		{"one suspended, slow links", slowLinks + "at 5m stop 1"},
		{"5% loss", "at 5m loss 5%"},
		{"cut off for 10 s", "at 5m cut 10%\nat 310s heal"},
		{"suspended for 2 s at a time", "at 5m stop 10% for 2s every 2100ms"},
		{"blocked for 1 s at a time", "at 5m block 10% for 1s every 1100ms"},
		{"port cut", "at 5m close 10%"},
	} {
		var known []float64
		var sum float64
		falseDeaths := 0
		for seed := range seeds {
			got := outcomeOf(play(t, plan(stableNetwork+f[1]), seed+1))
			known, sum, falseDeaths = append(known, got.known), sum+got.known, falseDeaths+got.healthy+got.harmed
		}
		slices.Sort(known)
		times := "-"
		if median := known[seeds/2]; median > 0 && median < time.Hour.Seconds() {
			times = fmt.Sprintf("%.2f, %.2f, %.2f", median, sum/float64(seeds), known[seeds-1])
		}
		t.Logf("| %s | %s | %d |", f[0], times, falseDeaths)
	}
	logIdle(t, "default links", stableNetwork)
	logIdle(t, "slow links", stableNetwork+slowLinks)
}

// logIdle prints the payload and the heartbeat ages in the last 30 s of a plan.
func logIdle(t *testing.T, name, text string) {
	t.Helper()
	w := testutil.Must(newWorld(plan(text), 1))
	w.run(w.plan.Length - 30*time.Second)
	w.phase("measured")
	var ages []time.Duration
	for at := time.Duration(w.now); at < w.plan.Length; at += 300 * time.Millisecond {
		w.run(at)
		for _, n := range w.nodes {
			for _, e := range n.machine.Entries() {
				ages = append(ages, e.Age(n.clock()))
			}
		}
	}
	slices.Sort(ages)
	t.Logf("idle, %s: %d B/s of payload per node; heartbeat age: median %.1f s, p99 %.1f s",
		name, w.count().bytes/(30*len(w.nodes)), ages[len(ages)/2].Seconds(), ages[len(ages)*99/100].Seconds())
}
