package gossip

import (
	"testing"
	"time"
)

// A node dials the registration addresses from its tokens only while it has no active peer. It keeps dialing the
// seed addresses that peers advertised for a while afterward.
func TestRegistrationPortsAreDialedOnlyWithoutActivePeers(t *testing.T) {
	nw := newNetwork(t, 1)
	nw.startServers(2)
	nw.advance(10 * time.Second)
	a := nw.nodes[0]
	a.Remember([]string{"acceptor:7402"})         // a registration address
	a.seeds.add([]Seed{{Address: "shared:7401"}}) // a seed address
	countDials := func() map[string]int {
		seen := map[string]int{}
		for range 100 {
			nw.now = nw.now.Add(2 * seedDialSoon)
			a.dialSeeds(nw.now)
			for _, v := range a.Effects().Visits {
				seen[v.Address]++
			}
		}
		return seen
	}
	if seen := countDials(); seen["acceptor:7402"] > 0 || seen["shared:7401"] == 0 {
		t.Errorf("dials with an active peer: got %v, want only shared:7401", seen)
	}
	a.active.ids = nil
	if seen := countDials(); seen["acceptor:7402"] == 0 || seen["shared:7401"] == 0 {
		t.Errorf("dials without an active peer: got %v, want both addresses", seen)
	}
}
