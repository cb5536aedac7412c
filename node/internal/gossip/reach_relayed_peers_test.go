package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// A peer that has lost its relays counts as relayed until it reports that it is reachable. Its own outbound
// connections keep its heartbeats flowing, but a failed probe would get it declared dead.
func TestPeerWithoutARelayStaysRelayedUntilReachable(t *testing.T) {
	nw := convergedNetwork(t, 1, 2, 5*time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	if a.reach.relayed(nw.now, peer) {
		t.Error("a peer that never had relays counts as relayed")
	}
	e := a.view.Get(peer)
	// The peer's previous member record had a relay, and its current one has none.
	a.reach.relaysChanged(nw.now, e, []view.Relay{{Address: "relay:1"}})
	for _, reachable := range []bool{false, true} {
		record := *e.MemberRecord
		record.OffersRelay = reachable // a peer shows that it is reachable by offering to relay
		e.MemberRecord = &record
		if a.reach.relayed(nw.now.Add(time.Hour), peer) == reachable {
			t.Errorf("peer is reachable: %t; relayed: got %t, want %t", reachable, reachable, !reachable)
		}
	}
}

// A new peer that has never answered, or one whose relay is dead, may be running without a relay. Only gossip can
// show that it is alive, so it gets the longer grace period.
func TestPeerMayLackARelay(t *testing.T) {
	nw := convergedNetwork(t, 1, 3, 5*time.Second)
	a := nw.nodes[0]
	peer := a.view.Get(nw.nodes[1].ID())
	relay := a.view.Get(nw.nodes[2].ID())
	check := func(what string, after time.Duration, want bool) {
		t.Helper()
		if a.reach.mayLackRelay(nw.now.Add(after), peer.ID) != want {
			t.Errorf("%s: mayLackRelay: got %t, want %t", what, !want, want)
		}
	}
	peer.Direct.Answered = nw.now
	check("a new peer that has answered", 0, false)
	peer.Direct.Answered = time.Time{}
	check("a new peer that has not answered", 0, true)
	check("the same peer later", relaySearch, false)

	// Replace both member records, so that peer lists relay as its relay.
	edge, offer := *peer.MemberRecord, *relay.MemberRecord
	edge.Relays = []view.Relay{{Address: relay.Addresses[0]}}
	offer.OffersRelay = true
	peer.MemberRecord, relay.MemberRecord = &edge, &offer
	check("a peer whose relay runs", 0, false)
	a.view.Convict(nw.now, relay.ID, "silent")
	check("a peer that still lists its dead relay", relayMemory, true)
}
