package liveness

import (
	"testing"
	"time"
)

// TestNoVerdictWhileUnwell has a story for each thing that may be wrong with the node itself: it judges nobody for that, and finds a peer that stops
// afterwards as soon as ever.
func TestNoVerdictWhileUnwell(t *testing.T) {
	for name, story := range map[string]func(w *world){
		"it slept": func(w *world) {
			for range 3 {
				for _, p := range w.peers {
					w.call(p)
				}
				w.sleeps(10 * time.Second)
				w.run(time.Second)
			}
		},
		"it was cut off": func(w *world) {
			w.cut = true
			w.run(time.Minute)
			w.cut = false
		},
		"its machine had no network": func(w *world) {
			w.cut, w.noWay = true, true
			w.run(time.Minute)
			w.cut, w.noWay = false, false
		},
		"it was cut off but for moments": func(w *world) {
			for range 20 {
				w.cut = true
				w.run(2 * time.Second)
				w.cut = false
				w.run(30 * time.Millisecond)
			}
		},
		"it is late with its own work": func(w *world) {
			p := w.peers[0]
			p.stops()
			w.call(p)
			for range 11 {
				w.judge.Strains(w.now, 80*time.Millisecond)
				w.run(timeout / 10)
			}
			if failures, _ := w.judge.Against(p.id); failures > 0 {
				w.t.Error("it blames a peer")
			}
			p.recovers()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 6)
			w.ring(w.peers[5])
			story(w)
			w.nobody()
			w.run(20 * time.Second)
			w.nobody()
			for _, reported := range w.reported {
				if reported[:4] == "dead" {
					t.Errorf("%s", reported)
				}
			}
			p := w.peers[0]
			p.stops()
			w.run(8 * time.Second)
			w.wants(p, "dead silent")
		})
	}
}

// A probe that the detector did not request has no control probe. If it fails while the network
// happens to be quiet, the node must keep that suspicion and go on trusting heartbeat ages.
func TestQuietNetworkIsNoOutage(t *testing.T) {
	for _, suspected := range []bool{false, true} {
		w := newWorld(t, 6)
		w.quiet = true
		for _, o := range w.peers {
			o.calls = false
		}
		w.run(time.Second)
		p := w.peers[0]
		p.stops()
		w.begin(p, true, timeout)
		w.run(timeout - controlDelay/2)
		if suspected { // too late for its control probe to be answered in time
			w.judge.Failed(w.now, Call{To: p.id, Begun: w.now.Add(-timeout)})
		}
		w.run(timeout / 2)
		w.wants(p, "suspect")
		if !w.judge.Sees(w.now) {
			t.Errorf("already suspected (%t): the node assumes that it was cut off", suspected)
		}
	}
}

// A node that has other suspects sends control probes, so silence during a routine probe shows an outage.
func TestSilenceWithSuspectsIsAnOutage(t *testing.T) {
	w := newWorld(t, 6)
	earlier, later := w.peers[0], w.now.Add(timeout)
	w.judge.suspect(w.now, w.view.Get(earlier.id))
	w.judge.Failed(later, Call{To: w.peers[1].id, Begun: w.now, Probe: true})
	w.judge.Heard(later, w.peers[2].id)
	w.wants(earlier, "alive")
}

// A node that starts judges nobody yet: what fails may be its own start, or that of a whole network.
func TestNoVerdictAtTheStart(t *testing.T) {
	w := startWorld(t, 6)
	w.run(time.Second)
	p := w.peers[0]
	w.kill(p)
	w.call(p)
	w.tells(w.peers[1], p, true)
	w.run(settleIn - 1100*time.Millisecond)
	w.wants(p, "alive")
	w.run(5 * time.Second)
	w.wants(p, "dead silent")

	w = startWorld(t, 6)
	p = w.peers[0]
	w.run(time.Second)
	p.stops()
	w.peers[1].stalls()
	for range 10 { // peers go on coming
		w.judge.Came(w.now)
		w.run(time.Second)
		w.nobody()
	}
	w.run(8 * time.Second)
	w.wants(p, "dead silent")
	w.wants(w.peers[1], "dead stalled")
}

// A node that cannot be called cannot be told that a peer lives. It waits until that is past its limit.
func TestUncallableNodeWaits(t *testing.T) {
	for _, callable := range []bool{true, false} {
		w := startWorld(t, 6)
		w.gossip = 500 * time.Millisecond
		w.run(time.Minute)
		for _, o := range w.peers {
			o.calls = callable
		}
		w.run(refuteTime)
		p := w.peers[0]
		p.stops()
		w.call(p)
		w.run(2*timeout + refuteTime) // two calls, then the time to refute
		bound, _ := w.judge.Judgement()
		if age := w.view.Get(p.id).Age(w.now); age > bound.Limit {
			t.Fatalf("its age is %s, the limit %s: this shows nothing", age, bound.Limit)
		}
		if dead := w.state(p) == "dead silent"; dead != callable {
			t.Errorf("a node that can be called (%t) finds a peer %s", callable, w.state(p))
		}
		w.run(bound.Limit + 2*time.Second) // and two more calls
		w.wants(p, "dead silent")
	}
}

// A process that is halted again and again is not well. One long halt is none of that.
func TestHaltedAgainAndAgain(t *testing.T) {
	w := newWorld(t, 2)
	for i, want := range []bool{false, true, true} {
		w.sleeps(3 * time.Second)
		if got := w.judge.Halted(w.now); got != want {
			t.Errorf("after halt %d: %t", i+1, got)
		}
		w.run(time.Second)
	}
	if w.run(10 * time.Second); w.judge.Halted(w.now) {
		t.Error("it has run for a while, and is not well")
	}
	if w.sleeps(time.Hour); w.judge.Halted(w.now) {
		t.Error("one halt is an illness")
	}
}

// Where calls fail at once, as on a machine without a network, a peer is not asked again and again without a pause.
func TestCallsThatFailAtOnce(t *testing.T) {
	for _, callable := range []bool{true, false} {
		w := newWorld(t, 6)
		w.noWay = true
		for _, p := range w.peers {
			p.calls, p.works = callable, callable
		}
		for range 100 {
			w.call(w.peers[0])
			w.run(100 * time.Millisecond)
			if w.probes > 300 {
				t.Fatalf("%d probes after %s", w.probes, w.now.Sub(start.Add(time.Minute)))
			}
		}
		w.nobody()
	}
}
