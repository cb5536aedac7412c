package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
)

// Direct connections keep such a peer's heartbeats flowing, but a failed probe would get it declared dead.
func TestPeerWithoutARelayStaysRelayedUntilReachable(t *testing.T) {
	nw := convergedNetwork(t, 1, 2, 5*time.Second)
	a, peer := nw.nodes[0], nw.nodes[1].ID()
	if a.relayed(nw.now, peer) {
		t.Error("a peer that never had relays counts as relayed")
	}
	e := a.view.Get(peer)
	a.relaysChanged(nw.now, e, []view.Relay{{Address: "relay:1"}})
	for _, reachable := range []bool{false, true} {
		record := *e.Contact
		record.OffersRelay, e.Contact = reachable, &record
		if a.relayed(nw.now.Add(time.Hour), peer) == reachable {
			t.Errorf("reachable and relayed are both %v", reachable)
		}
	}
}
