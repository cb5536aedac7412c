package latency

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

// tracker returns a Tracker whose view holds the given number of live, unmeasured peers. They are numbered from 0, and were
// first seen in that order.
func tracker(peers int, cfg TrackerConfig) *Tracker {
	cfg.View, cfg.Random = view.New(pki.ID{}), rand.New(rand.NewPCG(1, 0))
	t := NewTracker(cfg, start)
	for i := range peers {
		t.join(i, start.Add(time.Duration(i)*time.Second))
	}
	return t
}

// peer returns the ID of peer i.
func peer(i int) (id pki.ID) {
	binary.BigEndian.PutUint32(id[:], uint32(1+i*7919))
	return id
}

// join adds peer i to the view as a live server.
func (t *Tracker) join(i int, now time.Time) *view.Entry {
	c := &view.MemberRecord{ID: peer(i), Name: fmt.Sprint("n", i), Mode: pki.Server, Sequence: 1, NotAfter: now.Add(72 * time.Hour).Unix()}
	e, _ := t.cfg.View.Put(now, c)
	e.State = view.Alive
	t.Came(e)
	t.PeersChanged()
	return e
}

// measured records n round trips of the given RTT to peer i.
func (t *Tracker) measured(now time.Time, i, n int, rtt time.Duration) {
	t.Answered(now, peer(i), slices.Repeat([]time.Duration{rtt}, n))
}

// ids returns the IDs of the peers in places.
func ids(places []Place) (out []pki.ID) {
	for _, p := range places {
		out = append(out, p.ID)
	}
	return out
}

// probe runs the pings that are due, answers each with an RTT of 1 ms, and returns the peers that were pinged.
func (t *Tracker) probe(now time.Time) (out []pki.ID) {
	for _, p := range t.Pings(now, nil, false, nil) {
		out = append(out, p.To)
		t.Answered(now, p.To, slices.Repeat([]time.Duration{time.Millisecond}, p.Count))
	}
	return out
}

// The view holds only peer 0. Measurements of peer 9, from either side, leave no state after a round.
func TestOnlyPeersOfTheViewAreKept(t *testing.T) {
	d := tracker(1, TrackerConfig{})
	d.measured(start, 9, Enough, time.Millisecond)
	d.Visited(start, peer(9), []time.Duration{time.Millisecond})
	d.measured(start, 0, Enough, time.Millisecond)
	d.Round(start)
	if paths := d.Paths(start); len(paths) != 1 || len(d.paths) != 1 || paths[peer(0)].Group != "A" {
		t.Errorf("got %d stored paths and Paths = %v, want only peer 0, in group A", len(d.paths), paths)
	}
}

// A peer that probed this node counts as measured, so other peers are probed first.
func TestPeerThatProbedUsIsProbedLast(t *testing.T) {
	d := tracker(2, TrackerConfig{})
	d.Visited(start, peer(0), slices.Repeat([]time.Duration{time.Millisecond}, Enough))
	if n := d.Estimate(start, d.cfg.View.Get(peer(0))).N; n != Enough {
		t.Errorf("got %d round trips for the peer that probed this node, want %d", n, Enough)
	}
	if d.Connected(start, peer(0)) {
		t.Error("an inbound connection counts as an outbound one")
	}
	if got := d.probe(start); !slices.Equal(got, []pki.ID{peer(1)}) {
		t.Errorf("probed %v, want only the unmeasured peer", got)
	}
	if !d.Connected(start, peer(1)) {
		t.Error("Connected is false for a peer that was just probed")
	}
}

// Peers are probed in turn, least recently measured first. A new peer goes before all that have been measured.
func TestPeersAreProbedRoundRobin(t *testing.T) {
	const peers = 100
	d, now := tracker(peers, TrackerConfig{}), start
	// next advances the clock until a peer is probed, and returns that peer.
	next := func() pki.ID {
		for {
			now = now.Add(time.Second)
			if who := d.probe(now); len(who) > 0 {
				return who[0]
			}
		}
	}
	var firstCycle []pki.ID
	for range peers {
		firstCycle = append(firstCycle, next())
	}
	if all := slices.Clone(firstCycle); len(slices.Compact(slices.SortedFunc(slices.Values(all), pki.ID.Compare))) != peers {
		t.Fatal("a peer was probed twice before all were probed once")
	}
	if got := next(); got != firstCycle[0] {
		t.Errorf("the second cycle begins with %v, want %v", got, firstCycle[0])
	}
	d.Visited(now, firstCycle[1], []time.Duration{time.Millisecond})
	if got := next(); got != firstCycle[2] {
		t.Errorf("probed %v, want %v, skipping the peer that has just probed this node", got, firstCycle[2])
	}
	d.join(peers, now)
	if got := next(); got != peer(peers) {
		t.Errorf("probed %v, want the new peer", got)
	}
}

// Active peers are pinged regularly, along with one other peer and one unreachable peer. A busy node pings less often.
func TestPingScheduleOfActiveAndOtherPeers(t *testing.T) {
	d := tracker(8, TrackerConfig{})
	// Peers 0 to 5 are active, peer 6 is unreachable, and peer 7 is neither. The two extra pings below go to peers 6 and 7.
	active := []pki.ID{peer(0), peer(1), peer(2), peer(3), peer(4), peer(5)}
	for _, id := range active {
		d.cfg.View.Get(id).Active = true
	}
	d.cfg.View.Get(peer(6)).Unreachable = true
	alwaysDialable := func(pki.ID) bool { return true }
	countPings := func(after time.Duration, busy bool) int {
		return len(d.Pings(start.Add(after), active, busy, alwaysDialable))
	}
	if n := countPings(0, true); n != activeAtOnce+2 {
		t.Errorf("at the start: got %d pings, want %d", n, activeAtOnce+2)
	}
	if n := countPings(busySpacing-1, true); n != 0 {
		t.Errorf("busy, before busySpacing: got %d pings, want 0", n)
	}
	if n := countPings(busySpacing-1, false); n != len(active)-activeAtOnce {
		t.Errorf("not busy: got %d pings, want the remaining %d active peers", n, len(active)-activeAtOnce)
	}

	// End all probes, so that the peers can be pinged again.
	for _, id := range d.cfg.View.IDs() {
		d.Answered(start, id, nil)
	}
	if n := countPings(activeSpacing-1, false); n != 2 {
		t.Errorf("before active peers are due: got %d pings, want 2", n)
	}
	if n := countPings(activeSpacing, false); n != activeAtOnce {
		t.Errorf("when active peers are due: got %d pings, want %d", n, activeAtOnce)
	}
}

// The cost of grouping grows with the number of peers, so large views are regrouped less often. A new peer with enough
// measurements still causes an earlier round.
func TestRegroupingSlowsWithMorePeers(t *testing.T) {
	for _, peers := range []int{3, 40, 200} {
		d := tracker(peers, TrackerConfig{Rebuild: time.Minute})
		for i := range peers - 1 {
			d.measured(start, i, Enough, time.Millisecond)
		}
		d.Round(start)
		// timeUntilGrouped runs rounds until the only group has want members, and returns how long that took.
		timeUntilGrouped := func(now time.Time, want int) time.Duration {
			for began := now; ; {
				d.Changed() // resets the flag
				now = d.NextRound()
				d.Round(now)
				if !d.Changed() {
					t.Fatal("a round did not rebuild the order")
				}
				if groups := d.Groups(); len(groups) == 1 && len(groups[0].Members) == want {
					return now.Sub(began)
				}
			}
		}
		d.measured(start, peers-1, 1, time.Millisecond) // too few samples to cause an early round
		regular := timeUntilGrouped(start, peers)
		// Every 32 peers (peersPerRound) add a round between regroupings.
		if want := time.Duration(1+peers/32) * time.Minute; regular != want {
			t.Errorf("%d peers are grouped again after %s, want %s", peers, regular, want)
		}

		// A new peer with enough samples is grouped sooner.
		now := start.Add(regular)
		d.join(peers, now)
		d.measured(now, peers, Enough, time.Millisecond)
		if took := timeUntilGrouped(now, peers+1); took >= regular {
			t.Errorf("with %d peers, a new one was grouped after %s, want less than %s", peers, took, regular)
		}
	}
}

// With TrackerConfig.Stacks, unmeasured peers are in order of arrival, and the members of a group in reverse order, in every round.
func TestStacksAreNotShuffled(t *testing.T) {
	d := tracker(6, TrackerConfig{Stacks: true})
	want := []pki.ID{peer(0), peer(1), peer(2), peer(3), peer(4), peer(5)}
	if got := ids(d.Order(start)); !slices.Equal(got, want) {
		t.Errorf("unmeasured peers: got order %v, want %v", got, want)
	}
	for i := range want {
		d.measured(start, i, Enough, time.Millisecond)
	}
	slices.Reverse(want) // the last peer added is popped first
	for range 3 {
		d.Round(start)
		if got := ids(d.Order(start)); !slices.Equal(got, want) {
			t.Errorf("measured peers: got order %v, want %v", got, want)
		}
	}
}

// The order lists grouped peers before unmeasured ones, and drops a peer that becomes unreachable. Moves and Changed report
// each change once.
func TestOrderFollowsTheView(t *testing.T) {
	d := tracker(3, TrackerConfig{})
	d.measured(start, 0, Enough, time.Millisecond)
	d.Round(start)
	places := d.Order(start)
	if len(places) != 3 || places[0].ID != peer(0) || places[0].Group != "A" || places[1].Rank != Unmeasured {
		t.Errorf("got order %+v, want peer 0 in group A and then two unmeasured peers", places)
	}
	moves := []string{d.Moves(), d.Moves()}
	d.cfg.View.Get(peer(1)).Unreachable = true
	d.PeersChanged()
	moves = append(moves, d.Moves())
	if want := []string{"peers in query order: 3; added: n0, n1, n2", "", "peers in query order: 2; removed: n1"}; !slices.Equal(moves, want) {
		t.Errorf("Moves returned %q, want %q", moves, want)
	}
	if len(d.Order(start)) != 2 || !d.Changed() || d.Changed() {
		t.Error("an unreachable peer is still in the order, or Changed was not true exactly once")
	}
}

// Probes slow down while they confirm the estimates, which do not expire meanwhile.
func TestProbesFollowChangesOfRTT(t *testing.T) {
	const peers = 40
	d, now := tracker(peers, TrackerConfig{}), start
	// run answers all probes with rtt for the given time and counts them. It fails the test unless every estimate then
	// equals rtt.
	run := func(length, rtt time.Duration) (probes int) {
		for end := now.Add(length); now.Before(end); now = now.Add(time.Second) {
			for _, p := range d.Pings(now, nil, false, nil) {
				d.Answered(now, p.To, slices.Repeat([]time.Duration{rtt}, p.Count))
				probes++
			}
		}
		for _, e := range d.cfg.View.Entries() {
			if got := d.Estimate(now, e).RTT; got != rtt {
				t.Fatalf("after %s, an estimate is %s instead of %s", now.Sub(start), got, rtt)
			}
		}
		return probes
	}
	run(peers*firstSpacing, 10*time.Millisecond) // measures every peer once
	if probes := run(time.Hour, 10*time.Millisecond); probes > int(time.Hour/steadySpacing) {
		t.Errorf("%d probes in an hour without changes", probes)
	}
	// Once a probe notices that the RTT has changed, the probes speed up and correct all estimates in one cycle.
	run(peers*probeSpacing+2*steadySpacing, 80*time.Millisecond)
}
