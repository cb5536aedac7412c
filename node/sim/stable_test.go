//go:build !race

package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	stable = "nodes 32\njoined\nlength 315s\n" // faults begin after five minutes
	brief  = "nodes 32\njoined\nlength 1m\n"

	// slowLinks have round trips that are longer than the delay of a control probe.
	slowLinks = "region a 0.5\nregion b 0.5\nrtt a a 160ms\nrtt b b 160ms\nrtt a b 200ms\n"
)

// TestStableNetwork prints detection times, false deaths and idle cost over STABLE_SEEDS seeds. It
// compares versions of the protocol; TestOutcomes asserts the bounds.
func TestStableNetwork(t *testing.T) {
	seeds := uint64(envInt("STABLE_SEEDS", testenv.ByTier(0, 0, 1)))
	if seeds == 0 {
		t.Skip("set STABLE_SEEDS")
	}
	t.Run("idle", func(t *testing.T) { logIdle(t, stable) })
	for _, f := range []struct{ name, scenario string }{
		{"killed", stable + "at 5m kill 1"},
		{"suspended", stable + "at 5m stop 1"},
		{"tenth suspended", stable + "at 5m stop 10%"},
		{"stalled", stable + "at 5m stall 1"},
		{"loss", brief + "at 30s loss 5%"},
		{"cut off", brief + "at 30s cut 10%\nat 40s heal"},
		{"paused repeatedly", brief + "at 30s stop 10% for 2s every 2100ms"},
		{"blocked repeatedly", brief + "at 30s block 10% for 1s every 1100ms"},
		{"port cut", brief + "at 30s close 10%"},
		{"slow links", stable + slowLinks + "at 5m stop 1"},
	} {
		t.Run(f.name, func(t *testing.T) {
			var detectionTimes []float64
			falseDeaths := 0
			for seed := range seeds {
				got := outcomeOf(play(t, plan(f.scenario), seed+1))
				detectionTimes = append(detectionTimes, got.known)
				falseDeaths += got.healthy + got.harmed
			}
			slices.Sort(detectionTimes)
			// outcomeOf gives 0 if no node failed, and one hour if a failure went undetected.
			if median := detectionTimes[seeds/2]; median > 0 && median < time.Hour.Seconds() {
				t.Logf("99%% know after %.2f s (median), %.2f s (worst)", median, detectionTimes[seeds-1])
			}
			t.Logf("%d false deaths", falseDeaths)
		})
	}
}

// A healthy network with RTTs of 200 to 400 ms sends at most 10 messages per node and second. If probes could not
// connect within their timeout, each failed probe would cause more probes.
func TestDistantNetworkFallsQuiet(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := play(t, plan("nodes 32\njoined\nlength 90s\nregion a 0.5\nregion b 0.5\nrtt a a 200ms\nrtt b b 200ms\nrtt a b 400ms"), 1)
	if got := outcomeOf(r).messages; got > 10 {
		t.Errorf("got %.1f messages per node and second, want at most 10", got)
	}
}

// logIdle prints the payload and the heartbeat ages in the last 30 s of a plan.
func logIdle(t *testing.T, text string) {
	t.Helper()
	w := testutil.Must(newWorld(plan(text), 1))
	w.run(w.plan.Length - 30*time.Second)
	w.beginPhase("measured")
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
	t.Logf("%d B/s of payload per node; heartbeat age: median %.1f s, p99 %.1f s",
		w.currentPhase().bytes/(30*len(w.nodes)), ages[len(ages)/2].Seconds(), ages[len(ages)*99/100].Seconds())
}
