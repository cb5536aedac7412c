package liveness

import (
	"testing"
	"time"
)

// There is a scenario for each problem that the node itself can have. It must not blame its peers for any of them, and must
// still detect a later failure as quickly as usual.
func TestNoVerdictDuringLocalProblems(t *testing.T) {
	for name, scenario := range map[string]func(w *world){
		"it was suspended": func(w *world) {
			for range 3 {
				for _, p := range w.peers {
					w.call(p)
				}
				w.suspend(10 * time.Second)
				w.run(time.Second)
			}
		},
		"it was cut off": func(w *world) {
			w.cutOff = true
			w.run(time.Minute)
			w.cutOff = false
		},
		"its machine had no network": func(w *world) {
			w.cutOff, w.noNetwork = true, true
			w.run(time.Minute)
			w.cutOff, w.noNetwork = false, false
		},
		"it was cut off except for brief moments": func(w *world) {
			for range 20 {
				w.cutOff = true
				w.run(2 * time.Second)
				w.cutOff = false
				w.run(30 * time.Millisecond)
			}
		},
		"its timers run late": func(w *world) {
			p := w.peers[0]
			p.stops()
			w.call(p)
			// The driver is late by twice strainAllowed until the call has timed out.
			for range 11 {
				w.detector.Strains(w.now, 80*time.Millisecond)
				w.run(timeout / 10)
			}
			if failures, _ := w.detector.Against(p.id); failures > 0 {
				w.t.Error("the failed call counts against the peer")
			}
			p.recovers()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 6)
			w.ring(w.peers[5]) // routine probes, which fail during an outage
			scenario(w)
			w.expectNoVerdict()
			w.run(20 * time.Second)
			w.expectNoVerdict()
			for _, action := range w.actions {
				if action[:4] == "dead" {
					t.Errorf("got the verdict %q, want none", action)
				}
			}

			// A real failure is still detected.
			p := w.peers[0]
			p.stops()
			w.run(8 * time.Second)
			w.expectState(p, "dead silent")
		})
	}
}

// A probe that the detector did not request has no control probe. If it fails while the network
// happens to be quiet, the node must keep that suspicion and go on trusting heartbeat ages.
func TestQuietNetworkIsNoOutage(t *testing.T) {
	for _, suspected := range []bool{false, true} {
		w := newWorld(t, 6)
		// Nothing is sent in either direction.
		w.quiet = true
		for _, o := range w.peers {
			o.calls = false
		}
		w.run(time.Second)
		p := w.peers[0]
		p.stops()
		w.begin(p, true, timeout) // a routine probe, which will time out
		w.run(timeout - controlDelay/2)
		if suspected {
			// Another call fails just before the probe does, too late for the resulting control probe to be answered.
			w.detector.Failed(w.now, Call{To: p.id, Begun: w.now.Add(-timeout)})
		}
		w.run(timeout / 2)
		w.expectState(p, "suspect")
		if !w.detector.Sees(w.now) {
			t.Errorf("already suspected (%t): the node assumes that it was cut off", suspected)
		}
	}
}

// A node that has other suspects sends control probes, so silence during a routine probe shows an outage. When the outage
// ends, the node discards its suspicions.
func TestSilenceWithSuspectsIsAnOutage(t *testing.T) {
	w := newWorld(t, 6)
	suspect := w.peers[0]
	later := w.now.Add(timeout)
	w.detector.suspect(w.now, w.view.Get(suspect.id))
	w.detector.Failed(later, Call{To: w.peers[1].id, Begun: w.now, Probe: true})
	w.detector.Heard(later, w.peers[2].id) // ends the outage
	w.expectState(suspect, "alive")
}

// A node that has just started declares nobody dead, because failures may be due to its own startup or that of the whole
// network.
func TestNoVerdictAtTheStart(t *testing.T) {
	w := startWorld(t, 6)
	w.run(time.Second)
	p := w.peers[0]
	w.kill(p)
	w.call(p)
	w.reportSuspect(w.peers[1], p, true)
	w.run(settleIn - 1100*time.Millisecond) // until just before the startup ends
	w.expectState(p, "alive")
	w.run(5 * time.Second)
	w.expectState(p, "dead silent")

	// New peers prolong the startup, so two failures are detected only after it.
	w = startWorld(t, 6)
	p = w.peers[0]
	w.run(time.Second)
	p.stops()
	w.peers[1].stalls()
	for range 10 { // new peers keep appearing
		w.detector.Came(w.now)
		w.run(time.Second)
		w.expectNoVerdict()
	}
	w.run(8 * time.Second)
	w.expectState(p, "dead silent")
	w.expectState(w.peers[1], "dead stalled")
}

// A node that receives no calls cannot receive refutations either, so it waits until the suspect exceeds its threshold.
func TestUncallableNodeWaits(t *testing.T) {
	for _, callable := range []bool{true, false} {
		w := startWorld(t, 6)
		w.gossipDelay = 500 * time.Millisecond // slow gossip raises the threshold above the grace period
		w.run(time.Minute)
		for _, o := range w.peers {
			o.calls = callable
		}
		w.run(refuteTime)
		p := w.peers[0]
		p.stops()
		w.call(p)
		w.run(2*timeout + refuteTime) // two calls, then the time to refute
		bound, _ := w.detector.Threshold()
		if age := w.view.Get(p.id).Age(w.now); age > bound.Limit {
			t.Fatalf("test setup: the age %s already exceeds the threshold %s", age, bound.Limit)
		}
		if dead := w.state(p) == "dead silent"; dead != callable {
			t.Errorf("callable = %t: the peer is %s, want it dead only if the node is callable", callable, w.state(p))
		}
		w.run(bound.Limit + 2*time.Second) // past the threshold, with time for two more failed calls
		w.expectState(p, "dead silent")
	}
}

// A process that is paused repeatedly counts as unhealthy. A single long pause does not.
func TestRepeatedPausesCountAsHalted(t *testing.T) {
	w := newWorld(t, 2)
	// From the second pause on, pauses take up more than half of pauseWindow.
	for i, want := range []bool{false, true, true} {
		w.suspend(3 * time.Second)
		if got := w.detector.Halted(w.now); got != want {
			t.Errorf("after pause %d: Halted = %t, want %t", i+1, got, want)
		}
		w.run(time.Second)
	}
	w.run(10 * time.Second)
	if w.detector.Halted(w.now) {
		t.Error("Halted = true after 10s without a pause")
	}
	w.suspend(time.Hour)
	if w.detector.Halted(w.now) {
		t.Error("Halted = true after a single pause")
	}
}

// If calls fail instantly, as on a host without a network, the node does not probe in a tight loop.
func TestCallsThatFailAtOnce(t *testing.T) {
	for _, callable := range []bool{true, false} {
		w := newWorld(t, 6)
		w.noNetwork = true
		for _, p := range w.peers {
			p.calls, p.heartbeats = callable, callable
		}
		// In these 10 s, a tight loop would probe in every 10 ms step, which is 1,000 times.
		for range 100 {
			w.call(w.peers[0])
			w.run(100 * time.Millisecond)
			if w.probes > 300 {
				t.Fatalf("%d probes after %s, want at most 300", w.probes, w.now.Sub(start.Add(time.Minute)))
			}
		}
		w.expectNoVerdict()
	}
}
