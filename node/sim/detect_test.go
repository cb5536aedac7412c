//go:build !race

package sim

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/testenv"
)

// A node that is paused for most of the time is declared dead, and one that runs for most of it is not.
func TestRepeatedPauses(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for pattern, dead := range map[string]bool{
		"1 for 2s every 2100ms":     true,
		"10% for 2s every 2100ms":   true,
		"1 for 1800ms every 1900ms": true,
		"1 for 2s every 2500ms":     true,
		"1 for 2s every 5s":         false,
	} {
		p := plan("nodes 24\njoined\nlength 45s\nat 20s stop " + pattern)
		for seed := range testenv.ByTier[uint64](1, 3, 30) {
			r := play(t, p, seed+1)
			if d := r.Detection[0].Dead; dead && d.Never > 0 || !dead && d.Never < d.Cases || r.False.Dead > 0 {
				t.Errorf("stop %s, seed %d: %d of %d verdicts, %d false deaths", pattern, seed+1, d.Cases-d.Never, d.Cases, r.False.Dead)
			}
		}
	}
}

// At an RTT of 400 ms, each probe of a suspended node takes 1.4 s to fail.
func TestDistantSuspendedNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct {
		name, settings string
		median         float64
	}{
		{"probes overlap", "nodes 8\njoined", 6.5},
		{"unmeasured peers have time to connect", "nodes 32", 9},
	} {
		p := plan(c.settings + "\nregion a 1\nrtt a a 400ms\nlength 75s\nat 60s stop 1")
		var known []float64
		for seed := range testenv.ByTier[uint64](3, 5, 15) {
			known = append(known, outcomeOf(play(t, p, seed+1)).known)
		}
		slices.Sort(known)
		if known[len(known)/2] > c.median {
			t.Errorf("%s: detected after %.1f s, want a median of at most %g s", c.name, known, c.median)
		}
	}
}
