package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A message that was sent within the peer's period proves no stall, however late it arrives.
func TestDelayedMessageProvesNoStall(t *testing.T) {
	w := newWorld(t, 6)
	p := w.peers[0]
	e := w.view.Get(p.id)
	p.stalls()
	w.run(time.Second) // its last heartbeat arrives
	sent := e.Seen
	reported := view.Heartbeat{Sequence: e.HeartbeatSequence, Age: e.Period / 2}

	// The report arrives a minute late, which makes the peer a suspect. As the answer to a call that began when the
	// heartbeat was fresh, it clears the suspicion.
	arrived := sent.Add(time.Minute)
	w.detector.Met(arrived, e, reported)
	w.expectState(p, "suspect")
	w.detector.Answered(arrived, e, sent, reported)
	w.expectState(p, "alive")
	w.expectNoVerdict()
}

// A peer cannot hide a stall by understating the age of its heartbeat.
func TestUnderstatedAgeHidesNoStall(t *testing.T) {
	w := newWorld(t, 6)
	p := w.peers[0]
	e := w.view.Get(p.id)
	p.stalls()
	w.run(time.Second)
	reported := view.Heartbeat{Sequence: e.HeartbeatSequence} // claims an age of 0

	later := w.now.Add(time.Minute)
	w.detector.Met(later, e, reported)
	for range enough {
		w.detector.Answered(later, e, later, reported)
	}
	w.expectState(p, "dead stalled")
}

// A full view neither suspects nor drops a distant peer whose period exceeds farLimit.
func TestFullViewKeepsPeerWithLongPeriod(t *testing.T) {
	testenv.Long(t)
	w := startWorld(t, view.MaxServers)
	w.run(5 * time.Second)
	e := w.view.Get(w.peers[0].id)
	e.Active = false
	e.Period = 5 * farLimit

	// One period later, all other peers have fresh heartbeats, so only this one could be chosen for a probe.
	later := e.Born().Add(e.Period)
	for _, other := range w.view.Entries()[1:] {
		other.Seen = later
	}
	w.detector.Check(later, later)
	if w.detector.overdue(later, e) {
		t.Error("the peer is overdue within its period")
	}
	w.expectState(w.peers[0], "alive")
}
