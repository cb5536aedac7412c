package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/sim"
)

// A simulatedFault is an action that follows three idle minutes.
type simulatedFault struct {
	name, settings, action string
	nodes                  int
	harmless               bool // every verdict is a false positive
}

// BenchmarkDetection compares the failure detection of this source tree with that of the g2g binary at
// the absolute path BASELINE_BINARY, in the simulator. Run it with -benchtime 1x. DETECTION_SEEDS
// replaces the 30 seeds. Networks of 128 nodes take much longer, so they run a tenth of the seeds.
//
// It runs "g2g sim" of both on the same scenarios. A fault that takes more than 30 s to detect counts as undetected.
// TestStableNetwork in node/sim adds failures of several nodes at once.
//
//	BASELINE_BINARY=/path/to/g2g go test ./cmd/e2e -run '^$' -bench Detection/32 -benchtime 1x -timeout 1h
func BenchmarkDetection(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("DETECTION_SEEDS"), "30"))
	if err != nil || seeds < 1 {
		b.Fatal("DETECTION_SEEDS must be a positive integer")
	}
	binary := buildG2G(b)
	for _, f := range []simulatedFault{
		{nodes: 32, name: "killed", action: "kill 1"},
		{nodes: 32, name: "suspended", action: "stop 1"},
		{nodes: 32, name: "stalled", action: "stall 1"},
		{nodes: 32, name: "intermittent", action: "stop 1 for 2s every 2100ms"},
		{nodes: 32, name: "distant", action: "stop 1", settings: "region a 1\nrtt a a 400ms"},
		{nodes: 32, name: "loss", action: "loss 10%", harmless: true},
		{nodes: 32, name: "close", action: "close 1", harmless: true},
		{nodes: 32, name: "reject", action: "reject 1", harmless: true},
		{nodes: 32, name: "pause", action: "stop 1 for 3s", harmless: true},
		{nodes: 128, name: "killed", action: "kill 1"},
		{nodes: 128, name: "suspended", action: "stop 1"},
		{nodes: 128, name: "stalled", action: "stall 1"},
	} {
		b.Run(fmt.Sprintf("%d/%s", f.nodes, f.name), func(b *testing.B) {
			runs := seeds
			if f.nodes > 32 {
				runs = max(1, seeds/10)
			}
			b.Log("this tree:", f.summary(b, binary, runs))
			b.Log("baseline: ", f.summary(b, baseline, runs))
		})
	}
}

// summary simulates the fault once for each seed. It describes the false positives and, unless the fault is harmless, the time
// until all nodes have marked the victim dead.
func (f simulatedFault) summary(b *testing.B, binary string, seeds int) string {
	var times []float64
	var undetectedSeeds, mistakenSeeds []int
	var falseDeaths, falseLates int
	for seed := 1; seed <= seeds; seed++ {
		r := f.simulate(b, binary, seed)
		for _, d := range r.Detection {
			switch {
			case f.harmless: // the simulator counts these verdicts only until the victim resumes
				r.False.Dead += d.Dead.Cases - d.Dead.Never
				r.False.Late += d.Late.Cases - d.Late.Never
			case d.Dead.Max == nil:
				times = append(times, math.Inf(1))
				undetectedSeeds = append(undetectedSeeds, seed)
			default:
				times = append(times, *d.Dead.Max)
			}
		}
		falseDeaths += r.False.Dead
		falseLates += r.False.Late
		if r.False.Dead > 0 {
			mistakenSeeds = append(mistakenSeeds, seed)
		}
	}
	text := fmt.Sprintf("%d false deaths (seeds %v), %d false lates", falseDeaths, mistakenSeeds, falseLates)
	if f.harmless {
		return text
	}
	worst := slices.Index(times, slices.Max(times))
	return fmt.Sprintf("median %.2f s, worst %.2f s (seed %d), %d of %d undetected (seeds %v), %s",
		slices.Sorted(slices.Values(times))[seeds/2], times[worst], worst+1, len(undetectedSeeds), seeds, undetectedSeeds, text)
}

// simulate runs until 30 s after the fault, whose phase relative to the nodes' timers depends on the seed.
func (f simulatedFault) simulate(b *testing.B, binary string, seed int) sim.Report {
	at := 3*time.Minute + time.Duration(seed*3618%10000)*time.Millisecond
	path := filepath.Join(b.TempDir(), "scenario.txt")
	scenario := fmt.Appendf(nil, "nodes %d\njoined\nlength %s\n%s\nat %s %s\n", f.nodes, at+30*time.Second, f.settings, at, f.action)
	if err := os.WriteFile(path, scenario, 0o600); err != nil {
		b.Fatal(err)
	}
	var result struct{ Runs []sim.Report }
	out, err := exec.CommandContext(b.Context(), binary, "sim", "-q", "-o", "json", "--scenario", path, "--seed", strconv.Itoa(seed)).CombinedOutput()
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	if err != nil {
		b.Fatalf("%s, seed %d: %v\n%s", binary, seed, err, out)
	}
	return result.Runs[0]
}
