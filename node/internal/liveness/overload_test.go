package liveness

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// runLate simulates some seconds in which the driver is late once a second, by the given delay. A delay that is long enough
// is also recorded as a pause.
func (w *world) runLate(seconds int, delay time.Duration) {
	for range seconds {
		w.run(time.Second)
		w.detector.Strains(w.now, delay)
		if Overslept(delay) {
			for range 3 { // once for each request that has waited
				w.detector.Slept(w.now.Add(-overslept-time.Millisecond), w.now)
			}
		}
		w.detector.Advance(w.now)
	}
}

// Only persistent delays in a view of more than overloadPeers count as an overload. The overload lasts for more than 5 s
// after the delays stop, and for at most 31 s.
func TestOverloadBeginsAndEnds(t *testing.T) {
	// answers records one answer per second, of which one in slowOneIn is slow.
	answers := func(w *world, seconds, slowOneIn int) {
		for i := range seconds {
			w.run(time.Second)
			w.detector.Timed(w.now, i%slowOneIn == 0)
		}
	}
	for name, c := range map[string]struct {
		peers    int
		scenario func(*world)
		want     bool
	}{
		"tolerated delays and one pause": {20, func(w *world) { w.runLate(30, strainAllowed); w.runLate(1, time.Hour) }, false},
		"a few slow answers":             {20, func(w *world) { answers(w, 30, 5) }, false},
		"few peers":                      {overloadPeers, func(w *world) { w.runLate(30, time.Second) }, false},
		"late timers":                    {20, func(w *world) { w.runLate(30, time.Second) }, true},
		"many slow answers":              {20, func(w *world) { answers(w, 30, 2) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := startWorld(t, c.peers)
			c.scenario(w)
			if w.detector.Overloaded() != c.want {
				t.Fatalf("Overloaded = %t, want %t", !c.want, c.want)
			}
			w.runLate(5, 0)
			if w.detector.Overloaded() != c.want {
				t.Error("the overload ended before queued work could drain")
			}
			w.runLate(26, 0)
			if w.detector.Overloaded() {
				t.Error("the overload outlasts its cause")
			}
		})
	}
}

// However many suspects an overloaded node has or hears about, it sends few probes, and every suspect gets its turn.
func TestOverloadedNodeSpreadsNoSuspicion(t *testing.T) {
	const stopped, seconds = 20, 90
	w := newWorld(t, 2*stopped+1)
	w.runLate(10, overslept) // overloads the node
	for _, p := range w.peers[:stopped] {
		p.stops()
	}
	w.actions, w.probes = nil, 0

	// While the overload lasts, p0 reports all other peers once a second.
	for range seconds {
		for _, p := range w.peers[1:] {
			p.calls = false // a call from the peer would refute the hint at once
			w.reportSuspect(w.peers[0], p, false)
		}
		w.runLate(1, overslept)
	}
	// One probe and one control probe are allowed at the start, and then once per overloadSpacing.
	if most := 2*int(seconds*time.Second/overloadSpacing) + 2; w.probes > most {
		t.Errorf("%d probes, want at most %d", w.probes, most)
	}
	for _, p := range w.peers[:stopped] {
		if !w.did("probe " + p.name) {
			t.Errorf("%s was never probed", p.name)
		}
	}
	for _, what := range w.actions {
		if strings.HasPrefix(what, "suspect") {
			t.Fatalf("got action %q, want no suspicion reported", what)
		}
	}

	// After the overload, exactly the stopped peers are declared dead.
	for _, p := range w.peers[stopped:] {
		p.calls = true
	}
	w.runLate(40, 0)
	for i, p := range w.peers {
		if i < stopped {
			w.expectState(p, "dead silent")
		} else {
			w.expectState(p, "alive")
		}
	}
}

// An overloaded node probes a peer whose exit is reported without waiting for a turn, and declares it dead within a second.
func TestOverloadedNodeDetectsAnExitAtOnce(t *testing.T) {
	w := newWorld(t, 20)
	for _, p := range w.peers[2:8] { // these suspects use up the node's turns for probes
		p.stops()
	}
	w.runLate(15, overslept)
	w.kill(w.peers[0])
	w.reportExit(w.peers[1], w.peers[0])
	w.runLate(1, overslept)
	w.expectState(w.peers[0], "dead silent")
}

// A suspect with a backlog of handshakes gets no probe until its exit is reported. It does not keep other suspects
// from their turns.
func TestBackloggedSuspectIsSpared(t *testing.T) {
	for name, lateness := range map[string]time.Duration{"healthy node": 0, "overloaded node": overslept} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 20)
			w.runLate(10, lateness)
			spared, other := w.peers[0], w.peers[1]
			w.actions = nil
			w.backlogged = spared.id
			spared.stalls()
			w.runLate(10, lateness)
			other.stops()
			w.runLate(20, lateness)
			if w.did("probe "+spared.name) || !w.did("probe "+other.name) {
				t.Fatalf("got actions %q, want probes of %s but none of %s", w.actions, other.name, spared.name)
			}
			w.kill(spared)
			w.reportExit(w.peers[2], spared)
			w.runLate(1, lateness)
			if !w.did("probe " + spared.name) {
				t.Errorf("%s was not probed after its exit", spared.name)
			}
		})
	}
}

// When a whole machine is paused repeatedly, all its nodes suspend their heartbeats until some seconds after the last pause.
// The node must not declare those peers dead.
func TestHaltedNodeWaitsForHaltedPeers(t *testing.T) {
	w := newWorld(t, 6)
	for _, p := range w.peers {
		p.heartbeats = false
	}
	for range 5 {
		w.suspend(4 * time.Second)
		w.run(150 * time.Millisecond)
	}

	// The peers resume their heartbeats when this node would.
	for w.detector.Halted(w.now) {
		w.run(100 * time.Millisecond)
	}
	for _, p := range w.peers {
		p.heartbeats = true
	}
	w.run(20 * time.Second)
	if i := slices.IndexFunc(w.actions, func(what string) bool { return strings.HasPrefix(what, "dead") }); i >= 0 {
		t.Errorf("got the verdict %q, want none", w.actions[i])
	}
}
