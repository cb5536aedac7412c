package gossip

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// When every answer is slow, nodes must not make more calls than they do at the normal pace, or they would
// sustain the overload. They declare nobody dead, and return to normal afterward.
func TestOverloadAddsNoCalls(t *testing.T) {
	testenv.Long(t)
	nw := newNetwork(t, 5)
	nw.startServers(24)
	nw.advance(calmAfter / 2)
	callsIn := func(d time.Duration) (calls int) {
		for _, a := range nw.nodes {
			clear(a.sent)
		}
		nw.advance(d)
		for _, a := range nw.nodes {
			for _, n := range a.sent {
				calls += n
			}
		}
		return calls
	}
	overloaded := func(tn *testNode) bool { return tn.Overloaded() }
	normalCalls := callsIn(30 * time.Second)
	normalLatency := nw.latency
	if slices.ContainsFunc(nw.nodes, overloaded) {
		t.Fatal("an idle node is overloaded")
	}

	// Each message now takes half a second on average, and some calls time out.
	nw.slow = true
	nw.latency = func(r *rand.Rand) time.Duration {
		return time.Duration((0.1 + r.ExpFloat64()*0.4) * float64(time.Second))
	}
	nw.advance(20 * time.Second)
	if calls := callsIn(30 * time.Second); calls > normalCalls {
		t.Errorf("got %d calls during the overload, want at most the %d before it", calls, normalCalls)
	}

	nw.latency = normalLatency
	nw.advance(35 * time.Second)
	for _, a := range nw.nodes {
		if i := slices.IndexFunc(a.events, func(n Event) bool { return n.Kind == KindDead }); i >= 0 {
			t.Errorf("%s declared a peer dead: %+v", a.name, a.events[i])
		}
	}
	if slices.ContainsFunc(nw.nodes, overloaded) {
		t.Error("a node is still overloaded 35s after the latency returned to normal")
	}
}

// Slow responses from a suspected peer do not count toward an overload. If they did, a repeatedly paused peer would
// make the node overloaded. The node would then ignore late responses, and never detect that the peer has stalled.
func TestSlowSuspectIsNoOverload(t *testing.T) {
	nw := newNetwork(t, 5)
	nw.startServers(18)
	nw.advance(20 * time.Second)
	a := nw.nodes[0]
	slow := &call{to: a.active.ids[0], req: ProbeRequest{}, begun: nw.now.Add(-time.Second)}
	a.reportFailure(nw.now, slow, Unanswered) // the peer is now suspected
	for _, suspected := range []bool{true, false} {
		for range 5 {
			a.noteAnswer(nw.now, slow)
		}
		if a.Overloaded() == suspected {
			t.Errorf("slow peer suspected: %t; Overloaded: got %t, want %t", suspected, a.Overloaded(), !suspected)
		}
		a.detector.Forget(slow.to) // ends the suspicion
	}
}
