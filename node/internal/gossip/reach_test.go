package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/view"
)

// Reachability runs here without a machine. The node's only peer cannot connect to it and offers to relay. The node
// takes that peer as its relay, announces it once it is up, and withdraws it when it fails.
func TestFailedReachTestLeadsToARelay(t *testing.T) {
	h := newFakeHost()
	relay := h.admit("relay", h.record)
	relay.Addresses = []string{"198.51.100.1:1"}
	relay.OffersRelay = true
	h.connect(relay)
	latencies := latency.NewTracker(latency.TrackerConfig{View: h.view, Random: h.cfg.Random, Scratch: &latency.TrackerScratch{}}, startTime)
	rc := newReachability(fakePart[reachHost](h), latencies, startTime)

	// The first round only schedules the test.
	now := startTime.Add(time.Second)
	rc.testReach(startTime)
	rc.testReach(now)
	for calls := h.takeCalls(); len(calls) > 0; calls = h.takeCalls() {
		for _, c := range calls {
			rc.dialedBack(now, c, ReachResponse{Error: "timeout"})
		}
	}
	if got := rc.wantedRelays(); !slices.Equal(got, []*view.MemberRecord{relay}) {
		t.Fatalf("wanted relays after the failed test: got %v, want the peer", got)
	}
	if len(rc.requests) > 0 {
		t.Errorf("%d answered requests are still remembered", len(rc.requests))
	}

	before := h.published
	rc.relayUp(now, relay.ID, RelayState{Dialed: relay.Addresses[0]})
	if got, want := rc.relays.announced, []view.Relay{{Address: relay.Addresses[0]}}; !slices.Equal(got, want) {
		t.Errorf("announced relays: got %v, want %v", got, want)
	}
	if got := h.published - before; got != 1 {
		t.Errorf("published %d member records for the relay, want 1", got)
	}

	rc.relayDown(now, relay.ID, "connection reset", false)
	if got, want := rc.relayStatus(now).Error, "relay: connection reset"; got != want || len(rc.relays.announced) > 0 {
		t.Errorf("after the relay failed: got the error %q and relays %v, want %q and none", got, rc.relays.announced, want)
	}
}

// A quiet member behind NAT repeats the tests of its addresses at its own pace, with or without relays.
func TestQuietMemberRetestsRarely(t *testing.T) {
	const (
		interval = 10 * time.Minute
		rounds   = 4
	)
	for name, test := range map[string]func(*reachability, time.Time){
		"observed address": (*reachability).verifyObserved,
		"inbound check":    (*reachability).checkInbound,
		"reach test":       (*reachability).testReach,
	} {
		h := newFakeHost()
		h.record.Interval = interval
		h.record.Period = interval
		h.cfg.Observe = true
		peer := h.admit("peer", h.record)
		peer.Addresses = []string{"198.51.100.1:1"}
		h.connect(peer)
		latencies := latency.NewTracker(latency.TrackerConfig{View: h.view, Random: h.cfg.Random, Scratch: &latency.TrackerScratch{}}, startTime)
		rc := newReachability(fakePart[reachHost](h), latencies, startTime)
		rc.observe(peer.ID, "198.51.100.2")

		requests := map[string]int{} // by address
		for elapsed := time.Duration(0); elapsed < rounds*quietRounds*interval; elapsed += 10 * time.Second {
			now := startTime.Add(elapsed)
			test(rc, now)
			for _, c := range h.takeCalls() {
				requests[c.req.(ReachRequest).Address]++
				rc.dialedBack(now, c, ReachResponse{Error: "timeout"})
			}
		}

		if len(requests) == 0 {
			t.Errorf("%s: no address was tested", name)
		}
		for address, n := range requests {
			if n > 2*rounds { // a test may confirm a failure with a second request
				t.Errorf("%s: %s was tested %d times in %d intervals, want at most %d", name, address, n, rounds*quietRounds, 2*rounds)
			}
		}
	}
}

// A node behind NAT keeps testing its observed address, so it spares its quiet peers if it has others.
func TestObservedAddressIsNotTestedByQuietPeers(t *testing.T) {
	b := newBench(t, 1, "quiet 198.51.100.1", "normal 198.51.100.2")
	b.peers["quiet"].Interval = slowPace
	b.peers["quiet"].Period = slowPace
	for range 20 {
		if got := b.Held(b.reach.observedTester()).Name; got != "normal" {
			t.Fatalf("the %s peer was asked, want the normal one", got)
		}
	}
}
