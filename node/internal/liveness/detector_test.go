package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// stops makes the peer fail completely. Calls to it time out.
func (p *peer) stops() { p.heartbeats, p.calls, p.answers = false, false, false }

// stalls stops only the peer's heartbeats. It still calls and answers.
func (p *peer) stalls() { p.heartbeats = false }

// recovers makes the peer healthy again.
func (p *peer) recovers() { p.heartbeats, p.calls, p.answers, p.refuses = true, true, true, false }

// There is a scenario for each row of the state table in the documentation of Detector. In each, p (named p0) is the peer
// under test, other (p1) is a healthy member, and all peers but p must stay alive.
func TestStates(t *testing.T) {
	for name, scenario := range map[string]func(w *world, p, other *peer){
		"a call to it fails": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(timeout + roundTrip)
			w.expectState(p, "suspect")
			if !w.did("probe p0") {
				w.t.Error("the suspect was not probed")
			}
		},
		"its latest heartbeat is overdue": func(w *world, p, _ *peer) {
			p.stops()
			for range 100 {
				w.run(100 * time.Millisecond)
				if w.state(p) != "alive" {
					break
				}
			}
			w.expectState(p, "suspect")
			if !w.did("probe p0") {
				w.t.Error("the suspect was not probed")
			}
		},
		"a member suspects it": func(w *world, p, other *peer) {
			p.stops()
			w.run(2 * time.Second) // a hint is ignored right after a call from the peer
			w.reportSuspect(other, p, false)
			w.expectState(p, "suspect")
			w.run(50 * time.Millisecond)
			if !w.did("probe p0") || !w.did("suspect p0") || w.did("suspect p0 to p1") {
				w.t.Errorf("got actions %v, want a probe and a report to all but the member that suspected it", w.actions)
			}
		},
		"two calls failed": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(2*timeout - 400*time.Millisecond) // the call and then a probe, with half the timeout, fail
			w.expectState(p, "suspect")
			if !w.did("suspect p0") {
				w.t.Error("the suspicion was not reported")
			}
		},
		"it answers within its limit": func(w *world, p, other *peer) {
			w.run(time.Second)
			p.calls = false
			w.run(2 * time.Second)
			w.reportSuspect(other, p, false)
			w.expectState(p, "suspect")
			w.run(500 * time.Millisecond)
			w.expectState(p, "alive")
			if !w.did("refute p0 to p1") {
				w.t.Error("no refutation was sent to the member that suspected it")
			}
		},
		"it produces a new heartbeat": func(w *world, p, _ *peer) {
			p.answers, p.calls = false, false
			w.call(p)
			w.run(timeout + roundTrip)
			w.expectState(p, "suspect")
			p.answers = true // or it would be suspected again
			w.run(time.Second)
			w.expectState(p, "alive")
		},
		"it called this node": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(2*timeout - 400*time.Millisecond) // the call and then a probe, with half the timeout, fail
			if failures, _ := w.detector.Against(p.id); failures < enough {
				w.t.Fatalf("got %d failed calls, want at least %d", failures, enough)
			}
			w.detector.Heard(w.now, p.id)
			if failures, _ := w.detector.Against(p.id); failures > 0 {
				w.t.Errorf("%d failed calls still count after its call, want 0", failures)
			}
			w.expectState(p, "suspect")
			w.run(time.Second)
			if !w.did("refute p0") {
				w.t.Error("no refutation was sent")
			}
		},
		"two calls failed, and nothing of it was heard": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(1500 * time.Millisecond) // within the grace period
			w.expectState(p, "suspect")
			w.run(3 * time.Second)
			w.expectState(p, "dead silent")
		},
		"its host refuses connections, and its process has exited": func(w *world, p, _ *peer) {
			w.kill(p)
			w.call(p)
			w.run(500 * time.Millisecond)
			w.expectState(p, "dead silent")
		},
		"a member saw it exit just after a control probe": func(w *world, p, other *peer) {
			w.quiet = true
			w.nextCheck = w.now.Add(time.Second)
			w.detector.sendControl(w.now, p.id)
			w.kill(p)
			w.reportExit(other, p)
			w.run(controlSpacing + 2*roundTrip)
			w.expectState(p, "dead silent")
		},
		"its host closes a connection after it has refused one": func(w *world, p, _ *peer) {
			p.stops()
			p.refuses = true
			w.call(p)
			w.run(500 * time.Millisecond)
			w.expectState(p, "suspect")
			w.detector.Closed(w.now, p.id)
			w.run(100 * time.Millisecond)
			w.expectState(p, "dead silent")
		},
		"a member saw it exit right after it called": func(w *world, p, other *peer) {
			w.detector.Heard(w.now, p.id)
			p.stops()
			p.refuses = true
			w.reportExit(other, p)
			w.run(500 * time.Millisecond)
			w.expectState(p, "dead silent")
		},
		"a member falsely reports its exit": func(w *world, p, other *peer) {
			w.reportExit(other, p)
			w.run(5 * time.Second)
			w.expectNoVerdict()
		},
		"a firewall rejects calls to it": func(w *world, p, _ *peer) {
			p.closed = w.now.Add(-10 * time.Second) // a connection closed long ago, and the peer has made progress since
			p.answers, p.refuses = false, true
			for range 30 {
				w.call(p)
				w.run(time.Second)
			}
			if w.did("dead p0") {
				w.t.Error("it was declared dead")
			}
		},
		"two answers without progress": func(w *world, p, _ *peer) {
			p.stalls()
			w.run(8 * time.Second)
			w.expectState(p, "dead stalled")
			if !w.did("late p0") || !w.did("suspect p0") {
				w.t.Errorf("got actions %v, want it marked late and reported first", w.actions)
			}
		},
		"it produces a new heartbeat after its death": func(w *world, p, _ *peer) {
			for _, fails := range []func(){p.stops, p.stalls} {
				fails()
				w.run(10 * time.Second)
				if w.state(p) == "alive" {
					w.t.Fatal("the failure was not detected")
				}
				p.recovers()
				w.run(3 * time.Second)
				w.expectState(p, "alive")
			}
		},
		"a delayed heartbeat from before its death": func(w *world, p, _ *peer) {
			w.heartbeat(p, time.Second) // arrives a second later
			w.kill(p)
			w.call(p)
			w.run(500 * time.Millisecond)
			w.expectState(p, "dead silent")
			w.run(time.Second)
			w.expectState(p, "dead silent")
		},
		"a heartbeat that is already too old": func(w *world, p, _ *peer) {
			w.kill(p)
			w.run(10 * time.Second)
			w.heartbeat(p, 9*time.Second) // it was back briefly, and gossip delivers that late
			w.run(9*time.Second + roundTrip)
			w.expectState(p, "dead silent")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 6)
			scenario(w, w.peers[0], w.peers[1])
			for _, p := range w.peers[1:] {
				w.expectState(p, "alive")
			}
		})
	}
}

// A peer that fails and recovers repeatedly stays dead for longer the third time.
func TestFlappingPeerReturnsLater(t *testing.T) {
	w := newWorld(t, 6)
	p := w.peers[0]
	// failAndRecover stops the peer until it is declared dead, and returns how long it then takes to be alive again.
	failAndRecover := func() (took time.Duration) {
		p.stops()
		w.call(p)
		for w.state(p) != "dead silent" {
			w.run(100 * time.Millisecond)
		}
		p.recovers()
		for begun := w.now; w.state(p) != "alive"; took = w.now.Sub(begun) {
			w.run(100 * time.Millisecond)
		}
		return took
	}
	first := failAndRecover()
	failAndRecover()
	third := failAndRecover()
	if first > 2*time.Second || third < 10*time.Second || third > time.Minute {
		t.Errorf("the peer returned after %s the first time and %s the third, want at most 2s and 10s to 1m", first, third)
	}
}

// Calls to an unreachable or relayed peer can fail while it is healthy, so one late heartbeat must
// not get it declared dead.
func TestIndirectPeerSurvivesALateHeartbeat(t *testing.T) {
	for name, makeIndirect := range map[string]func(w *world, e *view.Entry){
		"unreachable": func(w *world, e *view.Entry) { e.Unreachable, e.UnreachedAt = true, w.now.Add(-time.Minute) },
		"relayed":     func(_ *world, e *view.Entry) { e.Relays = []view.Relay{{Address: "198.51.100.1:1"}} },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 5)
			p := w.peers[0]
			makeIndirect(w, w.view.Get(p.id))

			// The peer refuses calls and its heartbeat becomes overdue, but a second later it is still only a suspect.
			p.stops()
			p.refuses = true
			for i := 0; i < 100 && w.state(p) == "alive"; i++ {
				w.run(100 * time.Millisecond)
			}
			w.run(time.Second)
			w.expectState(p, "suspect")

			// The late heartbeat clears the suspicion.
			w.heartbeat(p, 0)
			w.run(100 * time.Millisecond)
			w.expectState(p, "alive")

			// Without further heartbeats, the peer is declared dead.
			w.run(10 * time.Second)
			w.expectState(p, "dead silent")
		})
	}
}

// Twelve peers behind one relay go silent together, as when the relay restarts. The node probes only a few of them during
// relayRecovery, and declares all of them dead if they stay silent.
func TestManyRelayedSuspectsWaitForGossip(t *testing.T) {
	w := newWorld(t, 40)
	relayed := w.peers[28:]
	for _, p := range relayed {
		e := w.view.Get(p.id)
		e.Active, e.Relays = false, []view.Relay{{Address: "relay:1"}}
		p.stops()
	}
	w.run(relayRecovery)
	probed := 0
	for _, p := range relayed {
		if w.did("probe " + p.name) {
			probed++
		}
	}
	if probed > fewSuspects {
		t.Errorf("%d relayed suspects were probed at once, want at most %d", probed, fewSuspects)
	}
	w.run(relayRecovery)
	for _, p := range relayed {
		if state := w.view.Get(p.id).State; state != view.Dead {
			t.Errorf("%s is %s, want dead", p.name, state)
		}
	}
}
