package liveness

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// False hints get no peer marked late or dead, and the probes that they cause are rate limited.
func TestFalseHintsAreRateLimited(t *testing.T) {
	w := newWorld(t, 40)
	liar := w.peers[39]
	// For 60 s, the liar reports all other peers, alternately as silent and as stalled.
	for i := range 300 {
		for _, p := range w.peers[:39] {
			w.reportSuspect(liar, p, i%2 > 0)
		}
		w.run(200 * time.Millisecond)
		w.expectNoVerdict()
	}
	// The rate limit bounds the suspicions in 60 s. Each causes a probe and at most one control probe.
	if most := 2 * (hintBurst + 60*hintRate); w.probes > most || w.probes == 0 {
		t.Errorf("got %d probes, want 1 to %d", w.probes, most)
	}
}

// A false hint does not get a briefly slow peer declared dead. The node's own observations decide.
func TestHintsAboutASlowPeer(t *testing.T) {
	w := newWorld(t, 6)
	p, liar := w.peers[0], w.peers[1]
	p.stalls()

	// The liar reports a stall as soon as the peer is overdue, and the peer recovers 100 ms later.
	for !w.detector.overdue(w.now, w.view.Get(p.id)) {
		w.run(10 * time.Millisecond)
	}
	w.reportSuspect(liar, p, true)
	w.run(100 * time.Millisecond)
	p.recovers()
	w.heartbeat(p, 0)
	w.run(2 * time.Second)
	w.expectState(p, "alive")
	if w.did("dead p0") {
		t.Error("the peer was declared dead after one answer without progress")
	}
}

// A member that claims to reach a dead peer can keep it alive only until its failure threshold.
func TestFalseSignsOfLifeExpireAtThreshold(t *testing.T) {
	w := newWorld(t, 6)
	p := w.peers[0]
	bound, _ := w.detector.Threshold()
	p.stops()
	died := w.now
	w.run(1100 * time.Millisecond) // a hint is ignored within probeSpacing of a call from the peer
	w.reportSuspect(w.peers[1], p, false)
	// The member keeps claiming to reach the peer. The verdict may take the threshold plus a few failed calls.
	for w.state(p) != "dead silent" {
		w.detector.SignOfLife(w.now, w.view.Get(p.id), false)
		w.run(100 * time.Millisecond)
		if w.now.Sub(died) > bound.Limit+3*timeout {
			t.Fatalf("the peer is still %s after %s, with a threshold of %s", w.state(p), w.now.Sub(died), bound.Limit)
		}
	}

	// The node forwards the claim to aliveFanOut peers, at most once per probeSpacing and only until the threshold.
	reportedAlive := 0
	for _, action := range w.actions {
		if action == "refute p0" {
			reportedAlive++
		}
	}
	if reportedAlive == 0 || reportedAlive > 4*aliveFanOut {
		t.Errorf("the peer was reported alive %d times, want 1 to %d", reportedAlive, 4*aliveFanOut)
	}
}

// All state that peers' reports create is bounded, and is discarded with the peer.
func TestStateFromReportsIsBounded(t *testing.T) {
	testenv.Long(t)
	w := startWorld(t, view.MaxServers)
	w.run(20 * time.Second)
	j := w.detector

	// Twenty members keep reporting every peer, and every peer is also reported alive.
	for range 20 {
		for i, p := range w.peers {
			for _, from := range w.peers[:20] {
				w.reportSuspect(from, p, i%2 > 0)
			}
			j.SignOfLife(w.now, w.view.Get(p.id), false)
		}
		hints := len(j.outbox.hints)
		refutations := len(j.outbox.refutations)
		sightings := len(j.outbox.sightings)
		named := len(j.Named(w.now))
		if hints > MaxHints || refutations > maxRefutations || sightings > maxRefutations || named > maxNamed {
			t.Fatalf("a limit is exceeded: %d hints, %d refutations and %d sightings are queued, and %d peers are named",
				hints, refutations, sightings, named)
		}
		for _, s := range j.suspects {
			if len(s.members) > maxInformed {
				t.Fatalf("a suspicion remembers %d members, want at most %d", len(s.members), maxInformed)
			}
		}
		w.run(100 * time.Millisecond)
	}

	// Dropping the peers discards their state.
	for _, p := range w.peers {
		w.Drop(w.now, w.view.Get(p.id))
	}
	if len(j.suspects)+len(j.histories) > 0 || j.detector.Knows(w.peers[0].id) {
		t.Errorf("%d suspicions and %d histories are left of dropped peers, want no state", len(j.suspects), len(j.histories))
	}
}

// Most of a large network goes silent at once. Probes and reports go out in bounded batches; world.Suspect checks the size
// of each message.
func TestManyPeersFailAtOnce(t *testing.T) {
	testenv.Long(t)
	w := startWorld(t, view.MaxServers)
	w.run(20 * time.Second)
	failed := w.peers[10:]
	for _, p := range failed {
		p.stops()
		w.call(p)
	}
	w.probes = 0
	w.run(timeout + 10*time.Millisecond)
	// The margin of two allows for control probes.
	if w.probes > maxProbing+2 || w.probes == 0 {
		t.Errorf("got %d concurrent probes, want 1 to %d", w.probes, maxProbing+2)
	}
	for _, p := range failed {
		w.call(p)
	}
	w.run(20 * time.Second)
	for _, p := range failed {
		w.expectState(p, "dead silent")
	}
	for _, p := range w.peers[:10] {
		w.expectState(p, "alive")
	}
	for i := range view.MaxServers { // new peers replace them and fail too
		e := w.add(fmt.Sprint("n", i), pki.Server)
		w.detector.declareDead(w.now, &suspicion{id: e.ID, entry: e, since: w.now}, Silent, reading{})
	}
	if n := len(w.detector.outbox.verdicts); n > view.MaxServers {
		t.Errorf("%d verdicts are remembered, want at most %d", n, view.MaxServers)
	}
}

// More client-mode members go silent at once than the view keeps dead entries for. Their deaths are not gossiped.
func TestManyClientsFailAtOnce(t *testing.T) {
	testenv.Long(t)
	w := newWorld(t, 6)
	for i := range 2 * view.MaxFallen {
		w.view.Revive(w.now, w.add(fmt.Sprint("c", i), pki.Client).ID)
	}
	w.run(2 * time.Second)
	for _, p := range w.peers[6:] { // the clients
		p.stops()
	}
	w.run(clientDead + 5*time.Second)
	if n := len(w.view.Entries()); n != 6+view.MaxFallen {
		t.Errorf("the view has %d entries, want %d", n, 6+view.MaxFallen)
	}
	if n := len(w.detector.Named(w.now)); n > 0 {
		t.Errorf("exchanges name %d dead clients, want 0", n)
	}
	w.detector.Prune()
	if len(w.detector.histories) > view.MaxFallen {
		t.Errorf("%d histories are remembered, want at most %d", len(w.detector.histories), view.MaxFallen)
	}
}
