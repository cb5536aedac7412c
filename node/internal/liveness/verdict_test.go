package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A verdict keeps its evidence for as long as the peer is dead.
func TestVerdictKeepsEvidence(t *testing.T) {
	for cause, fail := range map[Cause]func(w *world, p *peer){
		CauseExited:     func(w *world, p *peer) { w.kill(p); w.call(p) },
		CauseRefused:    func(w *world, p *peer) { p.stops(); p.refuses = true; w.call(p) },
		CauseUnanswered: func(w *world, p *peer) { p.stops(); w.call(p) },
		CauseOverdue:    func(_ *world, p *peer) { p.stops() },
		CauseStalled:    func(_ *world, p *peer) { p.stalls() },
	} {
		t.Run(string(cause), func(t *testing.T) {
			w := startWorld(t, 6)
			w.gossipDelay = 500 * time.Millisecond // slow gossip raises the threshold above the grace period
			w.run(time.Minute)
			p := w.peers[0]
			e := w.view.Get(p.id)
			fail(w, p)
			w.run(time.Minute)
			v := w.detector.Verdict(e)
			if v == nil {
				t.Fatalf("no verdict; the peer is %s", w.state(p))
			}
			byAge := cause == CauseOverdue || cause == CauseStalled
			wrongFigures := !v.At.Equal(e.Since) || v.Age < e.Age(v.At) || v.Limit == 0 || v.Interval == 0
			wrongAge := byAge && v.Age <= v.Limit
			wrongFailures := (v.Failures == 0) != (cause == CauseStalled) // only a stalled peer has no failed calls
			if v.Cause != cause || wrongFigures || wrongAge || wrongFailures {
				t.Errorf("got %+v for a peer that is dead since %s", v, e.Since)
			}

			// The verdict is gone once the peer is back.
			p.recovers()
			w.run(15 * time.Second)
			if v := w.detector.Verdict(e); v != nil {
				t.Errorf("got %+v for a peer that is %s", v, w.state(p))
			}
		})
	}
}

// A client-mode member that stops calling is declared dead after clientDead, with the cause CauseNoCalls.
func TestVerdictOnClient(t *testing.T) {
	w := newWorld(t, 3)
	e := w.add("client", pki.Client)
	w.run(5 * time.Second)
	w.peers[3].stops() // the client
	w.run(time.Minute)
	if v := w.detector.Verdict(e); v == nil || v.Cause != CauseNoCalls || v.Limit != clientDead || v.Age <= v.Limit {
		t.Errorf("got verdict %+v, want CauseNoCalls with an age above clientDead", v)
	}
}

// A client-mode member with a long period has a higher threshold for its heartbeats than for its calls. Its state comes
// with the threshold that it has exceeded.
func TestThresholdOfClientWithLongPeriod(t *testing.T) {
	const period = 8 * time.Second
	for name, c := range map[string]struct {
		fail  func(*peer)
		extra time.Duration
	}{
		"it stops calling":    {(*peer).stops, 0},
		"it stops publishing": {(*peer).stalls, period - time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			e := w.add("client", pki.Client)
			e.Period = period
			w.run(5 * time.Second)
			c.fail(w.peers[3])

			limits := map[view.State]time.Duration{view.Late: clientLate + c.extra, view.Dead: clientDead + c.extra}
			for range 60 {
				w.run(time.Second)
				age, limit := w.detector.Age(w.now, e), w.detector.Limit(e)
				if e.State != view.Alive && (limit != limits[e.State] || age <= limit) {
					t.Fatalf("%s with an age of %s and a threshold of %s, want an age above %s", e.State, age, limit, limits[e.State])
				}
			}
			if e.State != view.Dead {
				t.Errorf("the client is %s, want dead", e.State)
			}
		})
	}
}

// With no other peer to ask, refused connections lead to a verdict even if none was seen to close.
func TestOnlyPeerRefuses(t *testing.T) {
	w := newWorld(t, 1)
	p := w.peers[0]
	p.stops()
	p.refuses = true
	w.call(p)
	w.run(2 * time.Second) // within the grace period
	w.expectState(p, "suspect")
	w.run(time.Second)
	w.expectState(p, "dead silent")
}
