package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// placeAtSites assigns each node a site. The RTT of a pair is rtt[d] ±10%, where d is the difference of their
// site numbers.
func (nw *testNetwork) placeAtSites(site func(name string) int, rtt []time.Duration) {
	nw.rtt = func(a, b *testNode) time.Duration {
		d := site(a.name) - site(b.name)
		if d < 0 {
			d = -d
		}
		return time.Duration(float64(rtt[d]) * (0.9 + 0.2*nw.random.Float64()))
	}
}

// describeGroups returns the letter and size of each of a node's latency groups.
func describeGroups(tn *testNode) (text string) {
	for _, g := range tn.Snapshot(tn.nw.now).Groups {
		text += fmt.Sprintf("%s %d ", g.Letter, len(g.Members))
	}
	return text
}

// A node measures the RTT of every peer, active or not, at a cost that does not grow with the number of peers.
// The latency groups then stay stable.
func TestEveryPeerIsMeasured(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nw := newNetwork(t, 21)
	// The last digit of a node's name selects one of three sites.
	nw.placeAtSites(func(name string) int { return int(name[2]-'0') % 3 }, []time.Duration{time.Millisecond, 20 * time.Millisecond, 90 * time.Millisecond})
	nw.startServers(40)
	nw.waitFor(10*time.Second, nw.allAlive)
	nw.advance(3 * time.Minute)
	for _, a := range nw.nodes {
		for _, p := range a.Snapshot(nw.now).Peers {
			if p.Path.N < latency.Enough || p.Path.Group == "" || p.Position == 0 {
				t.Errorf("%s has for %s %d RTTs, group %q and position %d, want at least %d RTTs, a group and a position",
					a.name, p.Name, p.Path.N, p.Path.Group, p.Position, latency.Enough)
			}
		}
		a.sent = map[string]int{}
	}
	nw.advance(10 * time.Minute)
	for _, a := range nw.nodes {
		// Each of the 16 active peers is measured every 45 s, and one of the others every 15 s.
		const maxPings = 16*14 + 40 + MaxActive // for ten minutes, plus one more per active peer
		if got := a.sent["PingRequest"]; got > maxPings {
			t.Errorf("%s sent %d pings in ten minutes, want at most %d", a.name, got, maxPings)
		}
		s := a.Snapshot(nw.now)
		if len(s.Order) != 39 || len(s.Groups) != 3 && len(s.Groups) != 2 {
			t.Errorf("%s has %d peers in its query order and the groups %s, want 39 peers in 2 or 3 groups",
				a.name, len(s.Order), describeGroups(a))
		}
		for _, n := range a.events {
			if n.Kind == KindRegrouped {
				t.Errorf("%s regrouped although the RTTs are stable: %s", a.name, n.Detail)
			}
		}
	}
}

// A node groups its peers while others keep arriving, which prolongs its startup.
func TestGroupsFormDuringStartup(t *testing.T) {
	nw := newNetwork(t, 23)
	nw.startServers(3)
	first := nw.nodes[0]
	for range 5 {
		nw.advance(time.Second)
		first.detector.Came(nw.now)
	}
	if got := describeGroups(first); got != "A 2 " || !first.detector.Starting(nw.now) {
		t.Errorf("got the groups %q, want both peers in group A while the node is starting", got)
	}
}

// An unreachable peer leaves the query order at once, and returns when it is reachable again.
func TestUnreachablePeerLeavesQueryOrder(t *testing.T) {
	nw := newNetwork(t, 22)
	nw.startServers(6)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(time.Minute)
	a, b := nw.nodes[1], nw.nodes[2]
	inOrder := func() bool {
		return slices.ContainsFunc(a.Order(nw.now), func(p Place) bool { return p.ID == b.ID() })
	}
	if len(a.Order(nw.now)) != 5 || !inOrder() {
		t.Fatalf("got %d peers in the query order, want 5 including b", len(a.Order(nw.now)))
	}
	if first := a.Effects(); first.Order {
		t.Error("Effects.Order is set although the order has not changed")
	}
	a.unreached(nw.now, b.ID())
	if e := a.Effects(); !e.Order || inOrder() || len(a.Order(nw.now)) != 4 {
		t.Errorf("after b became unreachable: Effects.Order is %t, want true and an order of the 4 other peers", e.Order)
	}
	a.flush()
	nw.advance(3 * time.Second)
	if !inOrder() {
		t.Error("b is reachable but has not returned to the order")
	}

	// Repeat with a real partition between a and b, and check the events.
	nw.advance(2 * checkInterval) // wait for the events about these changes
	a.events = nil
	nw.partitioned = func(x, y *testNode) bool { return (x == a) != (y == a) && (x == b || y == b) }
	nw.advance(20 * time.Second)
	if inOrder() {
		t.Error("b is still in the order after 20s of partition")
	}
	nw.partitioned = func(_, _ *testNode) bool { return false }
	// Wait for the longest backoff, including its jitter.
	nw.advance(lastRetry * 3 / 2)
	if !inOrder() {
		t.Error("b has not returned to the order after the partition")
	}
	var details []string
	for _, n := range a.events {
		if n.Kind == KindOrder {
			details = append(details, n.Detail)
		}
	}
	if want := []string{"peers in query order: 4; removed: n02", "peers in query order: 5; added: n02"}; !slices.Equal(details, want) {
		t.Errorf("order events: got %q, want %q", details, want)
	}
}
