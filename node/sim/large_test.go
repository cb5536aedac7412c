package sim

import (
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// This is a small version of HyParView's experiment: 80% of the nodes are killed at once, and the survivors reconnect.
// How many of the eight can reach each other right afterward is random, so the bound applies to the mean of several
// runs.
func TestMostAreKilled(t *testing.T) {
	testenv.Long(t)
	const runs = 8
	reachSum := 0.0
	for seed := range uint64(runs) {
		r := play(t, plan("nodes 40\nlength 40s\njoined\nat 15s kill 80%\nat 15s measure"), 1+seed)
		expectSettled(t, r)
		afterKill, atEnd := r.Overlay[0], r.Overlay[len(r.Overlay)-1]
		if afterKill.Nodes != 8 || atEnd.Nodes != 8 || atEnd.Reach != 1 {
			t.Errorf("seed %d: want 8 survivors, with full reach at the end; got\n%+v\n%+v", 1+seed, afterKill, atEnd)
		}
		reachSum += afterKill.Reach
	}
	if reachSum/runs < 0.75 {
		t.Errorf("mean reach right after the kill is %.2f, want at least 0.75", reachSum/runs)
	}
}

// A tenth of the nodes is suspended. Their active peers drop them, all peers declare them dead, and they return when
// they resume.
func TestTenthIsStopped(t *testing.T) {
	testenv.Long(t)
	r := play(t, plan("nodes 40\nlength 60s\njoined\nat 15s stop 10%\nat 40s continue all"), 1)
	expectSettled(t, r)
	d := r.Detection[0]
	if d.Nodes != 4 || d.Dropped.P99 == nil || *d.Dropped.P99 > 10 || d.Dead.Never > 0 || r.False.Dead > 0 {
		t.Errorf("got detection %+v and false verdicts %+v, want 4 nodes dropped within 10 s and no false deaths", d, r.False)
	}
}
