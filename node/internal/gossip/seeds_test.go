package gossip

import (
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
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

// Beyond the hour, a lost member makes a node dial the names that it was given, and a few of its own relay's. No other
// member's seed addresses are dialed, whether that member is lost or not.
func TestSearchDialsOnlyTrustedNames(t *testing.T) {
	b, relay := relayedBench(t)
	b.Remember([]string{"acceptor.example:7402", "198.51.100.7:7402"})
	other := b.fakeMember(50)
	other.Addresses = []string{"other.example:7401"}
	other.Seeds = []string{"victim.example:443"}
	b.putMember(other, view.Dead).Since = startTime
	b.cache.keep(startTime, other)
	b.Seeds()

	now := startTime.Add(2 * seedAfter)
	dialed := func() string {
		now = now.Add(time.Minute)
		b.Effects()
		b.searchNames(now)
		var addresses []string
		for _, v := range b.Effects().Visits {
			addresses = append(addresses, v.Address)
			b.VisitFailed(now, v.Address, "timeout")
		}
		return strings.Join(addresses, " ")
	}
	if got, want := dialed(), "acceptor.example:7402"; got != want {
		t.Errorf("with a lost member: dialed %q, want %q", got, want)
	}

	e := b.Held(relay)
	e.Seeds = []string{"198.51.100.8:1", "a:1", "b:1", "c:1", "d:1", "e:1"}
	b.cache.keep(now, e.MemberRecord)
	b.RelayUp(now, relay, RelayState{})
	b.RelayDown(now, relay, "timeout", false)
	e.State = view.Dead
	if got, want := dialed(), "a:1 b:1 c:1 d:1 acceptor.example:7402"; got != want {
		t.Errorf("with a lost relay: dialed %q, want %q", got, want)
	}

	b.cache.drop(relay)
	b.crowded = now.Add(time.Hour)
	if got := dialed(); got != "" {
		t.Errorf("in a large network, after the relay was forgotten: dialed %q, want nothing", got)
	}
}
