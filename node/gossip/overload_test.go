package gossip

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// When every answer is slow, nodes must not make more calls than they do when idle, or they would
// sustain the overload. They declare nobody dead, and return to normal afterward.
func TestOverloadAddsNoCalls(t *testing.T) {
	w := newWorld(t, 5)
	w.network(24)
	w.run(time.Minute)
	callsIn := func(d time.Duration) (calls int) {
		for _, a := range w.nodes {
			clear(a.sent)
		}
		w.run(d)
		for _, a := range w.nodes {
			for _, n := range a.sent {
				calls += n
			}
		}
		return calls
	}
	overloaded := func(a *actor) bool { return a.Overloaded() }
	idle, normal := callsIn(30*time.Second), w.latency
	if slices.ContainsFunc(w.nodes, overloaded) {
		t.Fatal("an idle node is overloaded")
	}

	w.slow = true
	w.latency = func(r *rand.Rand) time.Duration {
		return time.Duration((0.1 + r.ExpFloat64()*0.4) * float64(time.Second))
	}
	w.run(20 * time.Second)
	if calls := callsIn(30 * time.Second); calls > idle {
		t.Errorf("%d calls in an overload, and %d when idle", calls, idle)
	}

	w.latency = normal
	w.run(35 * time.Second)
	for _, a := range w.nodes {
		if i := slices.IndexFunc(a.notices, func(n Notice) bool { return n.Kind == KindDead }); i >= 0 {
			t.Errorf("%s: %+v", a.name, a.notices[i])
		}
	}
	if slices.ContainsFunc(w.nodes, overloaded) {
		t.Error("the overload outlasts its cause")
	}
}
