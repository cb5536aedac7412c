package view

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A heartbeat's age is the time since it arrived plus the age that the sender claimed. Receiving the same heartbeat again
// can only lower the claimed part.
func TestAge(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	v := New(pki.ID{})
	c := w.memberRecord(1)
	e := put(t, v, start, c)
	// receive delivers a heartbeat with a claimed age at start+at, and checks the age that the entry then reports.
	receive := func(at time.Duration, sequence uint64, claim time.Duration, want time.Duration) {
		t.Helper()
		b := w.heartbeat(sequence)
		b.Age = claim
		v.Advance(start.Add(at), c.ID, 1, b)
		if got := e.Age(start.Add(at)); got != want {
			t.Errorf("heartbeat %d with claimed age %s, received at %s: got age %s, want %s", sequence, claim, at, got, want)
		}
	}
	const s = time.Second
	receive(0, 1, 3*s, 3*s)
	receive(2*s, 1, 4*s, 5*s)  // a higher claim is ignored
	receive(4*s, 1, 1*s, 5*s)  // a lower claim counts: 4 s since arrival plus 1 s claimed
	receive(6*s, 1, 0, 6*s)    // the minimum is the time since arrival
	receive(8*s, 1, -5*s, 8*s) // a negative claim counts as zero
	receive(9*s, 2, -5*s, 0)   // also for a new heartbeat
	receive(10*s, 1, 0, 1*s)   // an older heartbeat is ignored
	receive(11*s, 3, 9*s, 2*s) // a new heartbeat cannot be older than the previous one
	if b := e.Heartbeat(start.Add(13 * s)); b.Age != 4*s || b.Sequence != 3 || b.Link != w.hashChain.Link(3) {
		t.Errorf("forwarded heartbeat = %+v, want sequence 3 with its link and age 4s", b)
	}
}

// Heartbeats travel along random paths of honest nodes. A node never overestimates a heartbeat's age, and underestimates it
// by at most the transit time of the slowest path, which cannot be measured without a common clock.
func TestRelayedHeartbeatAgeIsBounded(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	c := w.memberRecord(1)
	for seed := range uint64(50) {
		r := seeded(seed)
		views := make([]*View, 6)
		lag := make([]time.Duration, 6) // the most by which each node may underestimate the age
		for i := range views {
			views[i] = New(pki.ID{byte(i + 1)})
			put(t, views[i], start, c)
		}
		now := start
		published := []time.Time{{}} // when each heartbeat was produced, by sequence number from 1
		for range 200 {
			// Node 0 receives a new heartbeat, without delay, in the first step and in a quarter of the others.
			if r.IntN(4) == 0 || len(published) == 1 {
				published = append(published, now)
				views[0].Advance(now, c.ID, 1, w.heartbeat(uint64(len(published)-1)))
				lag[0] = 0
			}

			// One random node forwards its heartbeat to another, unless the receiver has a newer one.
			now = now.Add(time.Duration(r.IntN(1000)) * time.Millisecond)
			from, to := r.IntN(len(views)), r.IntN(len(views))
			source, target := views[from].Get(c.ID), views[to].Get(c.ID)
			if source.HeartbeatSequence > 0 && source.HeartbeatSequence >= target.HeartbeatSequence {
				b, transit := source.Heartbeat(now), time.Duration(r.IntN(100))*time.Millisecond
				if to > 0 { // node 0 is the origin, so it has no lag
					if source.HeartbeatSequence > target.HeartbeatSequence {
						lag[to] = 0
					}
					lag[to] = max(lag[to], lag[from]+transit)
				}
				now = now.Add(transit)
				views[to].Advance(now, c.ID, 1, b)
			}

			// Every node's estimate must be within its bounds.
			for i, v := range views {
				e := v.Get(c.ID)
				trueAge := now.Sub(published[e.HeartbeatSequence])
				if age := e.Age(now); e.HeartbeatSequence > 0 && (age > trueAge || age < trueAge-lag[i]) {
					t.Fatalf("seed %d: node %d, heartbeat %d: got age %s, want between %s and %s less than that",
						seed, i, e.HeartbeatSequence, age, trueAge, lag[i])
				}
			}
		}
	}
}
