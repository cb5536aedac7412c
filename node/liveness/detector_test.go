package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// The kinds of failures.
func (p *peer) stops()  { p.works, p.calls, p.answers = false, false, false }
func (p *peer) stalls() { p.works = false }

func (p *peer) recovers() { p.works, p.calls, p.answers, p.refuses = true, true, true, false }

// TestStates has a story for each row of the table of states that Detector shows.
func TestStates(t *testing.T) {
	for name, story := range map[string]func(w *world, p, other *peer){
		"a call to it fails": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(timeout + roundTrip)
			w.wants(p, "suspect")
			if !w.did("probe p0") {
				w.t.Error("it is not asked")
			}
		},
		"its newest beat is past its limit": func(w *world, p, _ *peer) {
			p.stops()
			for range 100 {
				if w.run(100 * time.Millisecond); w.state(p) != "alive" {
					break
				}
			}
			w.wants(p, "suspect")
			if !w.did("probe p0") {
				w.t.Error("it is not asked")
			}
		},
		"a member suspects it": func(w *world, p, other *peer) {
			p.stops()
			w.run(2 * time.Second) // it has called just before
			w.tells(other, p, false)
			w.wants(p, "suspect")
			w.run(50 * time.Millisecond)
			if !w.did("probe p0") || !w.did("suspect p0") || w.did("suspect p0 to p1") {
				w.t.Errorf("it is to be asked, and all others to be told: %v", w.reported)
			}
		},
		"two calls failed": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(2*timeout - 400*time.Millisecond)
			w.wants(p, "suspect")
			if !w.did("suspect p0") {
				w.t.Error("nobody is told")
			}
		},
		"it answers within its limit": func(w *world, p, other *peer) {
			w.run(time.Second)
			p.calls = false
			w.run(2 * time.Second)
			w.tells(other, p, false)
			w.wants(p, "suspect")
			w.run(500 * time.Millisecond)
			w.wants(p, "alive")
			if !w.did("refute p0 to p1") {
				w.t.Error("whoever suspected it is not told")
			}
		},
		"it made a beat since": func(w *world, p, _ *peer) {
			p.answers, p.calls = false, false
			w.call(p)
			w.run(timeout + roundTrip)
			w.wants(p, "suspect")
			p.answers = true // or it would be suspected again
			w.run(time.Second)
			w.wants(p, "alive")
		},
		"it called this node": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(2*timeout - 400*time.Millisecond)
			if failures, _ := w.judge.Against(p.id); failures < enough {
				w.t.Fatalf("%d failures", failures)
			}
			w.judge.Heard(w.now, p.id)
			if failures, _ := w.judge.Against(p.id); failures > 0 {
				w.t.Errorf("%d of its failures still count", failures)
			}
			w.wants(p, "suspect")
			w.run(time.Second)
			if !w.did("refute p0") {
				w.t.Error("others are not told")
			}
		},
		"two calls failed, and nothing of it was heard": func(w *world, p, _ *peer) {
			p.stops()
			w.call(p)
			w.run(1500 * time.Millisecond)
			w.wants(p, "suspect")
			w.run(3 * time.Second)
			w.wants(p, "dead silent")
		},
		"its host refuses connections, and its process has exited": func(w *world, p, _ *peer) {
			w.kill(p)
			w.call(p)
			w.run(500 * time.Millisecond)
			w.wants(p, "dead silent")
		},
		"its host closes a connection after it has refused one": func(w *world, p, _ *peer) {
			p.stops()
			p.refuses = true
			w.call(p)
			w.run(500 * time.Millisecond)
			w.wants(p, "suspect")
			w.judge.Closed(w.now, p.id)
			w.run(100 * time.Millisecond)
			w.wants(p, "dead silent")
		},
		"a member saw it exit right after it called": func(w *world, p, other *peer) {
			w.judge.Heard(w.now, p.id)
			p.stops()
			p.refuses = true
			w.tellsExit(other, p)
			w.run(500 * time.Millisecond)
			w.wants(p, "dead silent")
		},
		"a member falsely reports its exit": func(w *world, p, other *peer) {
			w.tellsExit(other, p)
			w.run(5 * time.Second)
			w.nobody()
		},
		"a firewall rejects calls to it": func(w *world, p, _ *peer) {
			p.closed = w.now.Add(-10 * time.Second) // it has made progress since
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
			w.wants(p, "dead stalled")
			if !w.did("late p0") || !w.did("suspect p0") {
				w.t.Errorf("it was not late before, or others are not told: %v", w.reported)
			}
		},
		"it made a beat since its death": func(w *world, p, _ *peer) {
			for _, fails := range []func(){p.stops, p.stalls} {
				fails()
				w.run(10 * time.Second)
				if w.state(p) == "alive" {
					w.t.Fatal("it was not found")
				}
				p.recovers()
				w.run(3 * time.Second)
				w.wants(p, "alive")
			}
		},
		"a beat of before its death": func(w *world, p, _ *peer) {
			w.beat(p, time.Second) // on its way for so long
			w.kill(p)
			w.call(p)
			w.run(500 * time.Millisecond)
			w.wants(p, "dead silent")
			w.run(time.Second)
			w.wants(p, "dead silent")
		},
		"a beat of long ago": func(w *world, p, _ *peer) {
			w.kill(p)
			w.run(10 * time.Second)
			w.beat(p, 9*time.Second) // it was back for a moment, and others tell of it now
			w.run(9*time.Second + roundTrip)
			w.wants(p, "dead silent")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 6)
			story(w, w.peers[0], w.peers[1])
			for _, p := range w.peers[1:] {
				w.wants(p, "alive")
			}
		})
	}
}

// A peer that is stopped and goes on in turns is not shown as well in between, once it has done so too often.
func TestFlappingPeerReturnsLater(t *testing.T) {
	w := newWorld(t, 6)
	p := w.peers[0]
	returns := func() (took time.Duration) {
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
	first, _, third := returns(), returns(), returns()
	if first > 2*time.Second || third < 10*time.Second || third > time.Minute {
		t.Errorf("it was back after %s the first time, and after %s the third", first, third)
	}
}

// Calls to an unreachable or relayed peer can fail while it is healthy, so one late heartbeat must
// not get it declared dead.
func TestIndirectPeerSurvivesALateHeartbeat(t *testing.T) {
	for name, hide := range map[string]func(w *world, e *view.Entry){
		"unreachable": func(w *world, e *view.Entry) { e.Unreachable, e.UnreachedAt = true, w.now.Add(-time.Minute) },
		"relayed":     func(_ *world, e *view.Entry) { e.Relays = []view.Relay{{Address: "198.51.100.1:1"}} },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 5)
			p := w.peers[0]
			hide(w, w.view.Get(p.id))
			p.stops()
			p.refuses = true
			for i := 0; i < 100 && w.state(p) == "alive"; i++ {
				w.run(100 * time.Millisecond)
			}
			w.run(time.Second)
			w.wants(p, "suspect")
			w.beat(p, 0)
			w.run(100 * time.Millisecond)
			w.wants(p, "alive")
			w.run(10 * time.Second)
			w.wants(p, "dead silent")
		})
	}
}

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
		t.Errorf("%d were probed at once", probed)
	}
	w.run(relayRecovery)
	for _, p := range relayed {
		if state := w.view.Get(p.id).State; state != view.Dead {
			t.Errorf("%s is %s", p.name, state)
		}
	}
}
