package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/view"
)

// An unreachable peer with another IP version fails a test without being asked, unless it has recently called this node
// from its current addresses, and not through a relay.
func TestCallAcrossIPVersionsCountsAsReach(t *testing.T) {
	for _, c := range []struct {
		name         string
		relays       []view.Relay
		age          time.Duration
		addressAfter string
		want         bool
	}{
		{name: "recent call", addressAfter: "[2001:db8::2]:1", want: true},
		{name: "old call", addressAfter: "[2001:db8::2]:1", age: reachEvery},
		{name: "peer has moved", addressAfter: "[2001:db8:1::2]:1"},
		{name: "call may be relayed", addressAfter: "[2001:db8::2]:1", relays: []view.Relay{{Address: "relay:1"}}},
	} {
		h := newFakeHost()
		laptop := h.admit("laptop", h.record)
		laptop.Addresses = []string{"[2001:db8::2]:1"}
		e := h.connect(laptop)
		e.Unreachable = true
		latencies := latency.NewTracker(latency.TrackerConfig{View: h.view, Random: h.cfg.Random, Scratch: &latency.TrackerScratch{}}, startTime)
		rc := newReachability(fakePart[reachHost](h), latencies, startTime)
		rc.relays.announced = c.relays
		rc.test.failed = &trial{peer: laptop.ID}

		rc.noteCall(startTime, laptop.ID, PingRequest{})
		if retests, want := rc.test.doubter == laptop.ID, c.relays == nil; retests != want {
			t.Errorf("%s: the call causes a new test: got %t, want %t", c.name, retests, want)
		}
		laptop.Addresses = []string{c.addressAfter}
		if got := rc.beginTrial(startTime.Add(c.age), e).reached; got != c.want {
			t.Errorf("%s: reached: got %t, want %t", c.name, got, c.want)
		}
	}
}
