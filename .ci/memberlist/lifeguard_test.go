// Package memberlist_test puts memberlist through the same experiment as g2g. It is a module of its own, so that programs that use g2g do not
// depend on memberlist.
package memberlist_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/sim"
)

func value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// playG2G runs an experiment with the machine of a node, in the simulator.
func playG2G(t *testing.T, e sim.Experiment, seed uint64) sim.Outcome {
	t.Helper()
	o, err := e.Play(seed)
	if err != nil {
		t.Error(err)
	}
	return o
}

// add puts the outcome of one more run to those before.
func add(o *sim.Outcome, other sim.Outcome) {
	o.Subjects += other.Subjects
	o.First, o.Full = append(o.First, other.First...), append(o.Full, other.Full...)
	slices.Sort(o.First)
	slices.Sort(o.Full)
	o.False, o.FalseHealthy = o.False+other.False, o.FalseHealthy+other.FalseHealthy
	o.Calm, o.Messages, o.Bytes = o.Calm+other.Calm, o.Messages+other.Messages, o.Bytes+other.Bytes
	o.CalmKinds, o.Kinds = sum(o.CalmKinds, other.CalmKinds), sum(o.Kinds, other.Kinds)
}

func sum(a, b map[string]float64) map[string]float64 {
	all := map[string]float64{}
	maps.Copy(all, b)
	for kind, n := range a {
		all[kind] += n
	}
	return all
}

// rank is the time by which so many of a hundred of the subjects were found.
func rank(times []time.Duration, subjects, percent int) string {
	if subjects == 0 {
		return "-" // that side was not played
	}
	at := (subjects*percent+99)/100 - 1
	if at >= len(times) {
		return "-"
	}
	return strconv.FormatFloat(times[at].Seconds(), 'f', 2, 64)
}

// header is above the rows.
const header = "found by all | first 50 % | 99 % | by all 50 % | 99 % | FP | FP- | messages before | during | bytes during |"

// row is how an outcome is printed, of so many runs: times over all of them, counts and rates of one.
func row(o sim.Outcome, runs int) string {
	one := func(n int) string { return strconv.FormatFloat(float64(n)/float64(runs), 'f', -1, 64) }
	n := float64(runs)
	return fmt.Sprintf("%d/%d | %s | %s | %s | %s | %s | %s | %.1f | %.1f | %.0f |", len(o.Full), o.Subjects,
		rank(o.First, o.Subjects, 50), rank(o.First, o.Subjects, 99), rank(o.Full, o.Subjects, 50), rank(o.Full, o.Subjects, 99),
		one(o.False), one(o.FalseHealthy), o.Calm/n, o.Messages/n, o.Bytes/n)
}

// kindsText is how many messages of each kind g2g sent a node and second.
func kindsText(kinds map[string]float64, runs int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		parts = append(parts, fmt.Sprintf("%s %.1f", kind, kinds[kind]/float64(runs)))
	}
	return strings.Join(parts, ", ")
}

// repeated runs an experiment so many times, with seeds from 1 on.
func repeated(t *testing.T, e sim.Experiment, runs int, play func(*testing.T, sim.Experiment, uint64) sim.Outcome) (o sim.Outcome) {
	for seed := range runs {
		add(&o, play(t, e, uint64(seed)+1))
	}
	return o
}

// TestLifeguard is the experiment with real memberlist beside g2g: a small one, or with LIFEGUARD_RUNS the whole grid, each cell so many
// times. LIFEGUARD_SECONDS is for how long anomalies come again and again, 120 in the paper. A part of the grid is chosen by the names of
// its cells: -run 'TestLifeguard/I=16ms/D=8.192s/C=32' plays one, 'TestLifeguard/I=once' all that are blocked once. LIFEGUARD_WHO plays
// "memberlist" or "g2g" alone.
func TestLifeguard(t *testing.T) {
	if runs := number("LIFEGUARD_RUNS", 0); runs > 0 {
		grid(t, runs, time.Duration(number("LIFEGUARD_SECONDS", 120))*time.Second)
		return
	}
	e := sim.Experiment{Nodes: 16, Quiet: 16 * time.Second, Anomalous: 4, Blocked: 20 * time.Second, Lasts: 20 * time.Second, Interval: "1s"}
	theirs := medianRun(t, func(uint64) sim.Outcome { return playMemberlist(t, e, 1) })
	ours := medianRun(t, func(seed uint64) sim.Outcome {
		o := playG2G(t, e, seed)
		if len(o.Full) != 4 || o.FalseHealthy > 0 || o.False > 0 {
			t.Fatalf("seed %d: %d of 4 found by all, %d false verdicts, %d by healthy nodes", seed, len(o.Full), o.False, o.FalseHealthy)
		}
		return o
	})
	t.Logf("\n%s\n%s memberlist\n%s g2g", header, row(theirs, 1), row(ours, 1))
	if ours.First[2]*2 > theirs.First[2] {
		t.Error("not found in half of the time")
	}
	if slices.Max(ours.Full) >= slices.Min(theirs.First) {
		t.Error("not all knew of all before memberlist had found one")
	}
}

// medianRun returns the median of many runs, by when the third member was found. The times of
// single runs differ by seconds.
func medianRun(t *testing.T, play func(seed uint64) sim.Outcome) sim.Outcome {
	t.Helper()
	runs := make([]sim.Outcome, 31)
	for i := range runs {
		if runs[i] = play(uint64(i + 1)); len(runs[i].First) < 3 {
			t.Fatalf("only %d members were found", len(runs[i].First))
		}
	}
	slices.SortFunc(runs, func(a, b sim.Outcome) int { return cmp.Compare(a.First[2], b.First[2]) })
	return runs[len(runs)/2]
}

// number reads a variable of the environment.
func number(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil && n > 0 {
		return n
	}
	return otherwise
}

// A duel is what came of the same cells with memberlist and with g2g.
type duel struct{ theirs, ours sim.Outcome }

// grid prints each cell, and at the end the table of docs/reference/performance.md, which
// has a row for all sizes of a trouble.
func grid(t *testing.T, runs int, lasts time.Duration) {
	const ms = time.Millisecond
	e := sim.Experiment{Nodes: 128, Quiet: time.Minute, Interval: "1s"}
	t.Logf("| C | D | I | | %s", header)
	var table strings.Builder
	for _, e.Between = range []time.Duration{0, 16 * ms, 1024 * ms} {
		for _, e.Blocked = range []time.Duration{2048 * ms, 8192 * ms, 32768 * ms} {
			var all duel
			for _, e.Anomalous = range []int{8, 16, 32} {
				if e.Lasts = lasts; e.Between == 0 {
					e.Lasts = e.Blocked
				}
				one := cell(t, e, runs)
				add(&all.theirs, one.theirs)
				add(&all.ours, one.ours)
			}
			fmt.Fprintf(&table, "\n| %s | %s | %s |", e.Blocked, again(e), all.row(3*runs))
		}
	}
	t.Log(table.String())
	e.Stall, e.Between, e.Lasts = true, 0, 32768*ms
	for _, e.Anomalous = range []int{8, 16, 32} {
		for _, e.Interval = range []string{"1s", "333ms"} {
			t.Run(fmt.Sprintf("zombies/C=%d/%s", e.Anomalous, e.Interval), func(t *testing.T) {
				t.Logf("\n| %d | no work | once | g2g at %s | %s", e.Anomalous, e.Interval, row(repeated(t, e, runs, playG2G), runs))
			})
		}
	}
}

// row has memberlist before g2g in each column: who was found by all, when half of them were, false verdicts, and messages a node and second.
func (d duel) row(cells int) string {
	var columns []string
	for _, of := range []func(sim.Outcome) string{
		func(o sim.Outcome) string { return fmt.Sprintf("%d of %d", len(o.Full), o.Subjects) },
		func(o sim.Outcome) string { return rank(o.Full, o.Subjects, 50) },
		func(o sim.Outcome) string { return strconv.Itoa(o.False) },
		func(o sim.Outcome) string { return fmt.Sprintf("%.1f", o.Messages/float64(cells)) },
	} {
		columns = append(columns, of(d.theirs)+" / "+of(d.ours))
	}
	return strings.Join(columns, " | ")
}

func again(e sim.Experiment) string {
	if e.Between == 0 {
		return "once"
	}
	return e.Between.String()
}

// cell prints the rows of one cell.
func cell(t *testing.T, e sim.Experiment, runs int) (d duel) {
	t.Run(fmt.Sprintf("I=%s/D=%s/C=%d", again(e), e.Blocked, e.Anomalous), func(t *testing.T) {
		name, who := fmt.Sprintf("| %d | %s | %s |", e.Anomalous, e.Blocked, again(e)), os.Getenv("LIFEGUARD_WHO")
		if who != "g2g" {
			d.theirs = repeated(t, e, runs, playMemberlist)
			t.Logf("\n%s memberlist | %s", name, row(d.theirs, runs))
		}
		if who != "memberlist" {
			d.ours = repeated(t, e, runs, playG2G)
			t.Logf("\n%s g2g | %s\nbefore: %s\nduring: %s", name, row(d.ours, runs), kindsText(d.ours.CalmKinds, runs), kindsText(d.ours.Kinds, runs))
		}
	})
	return d
}
