package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/latency"
	"github.com/g2g-net/g2g/node/testenv"
)

// bands gives every node a place, and every pair a round trip by the distance of their places, 10 % more or less.
func (nw *testNetwork) bands(place func(name string) int, rtt []time.Duration) {
	nw.rtt = func(a, b *testNode) time.Duration {
		d := place(a.name) - place(b.name)
		if d < 0 {
			d = -d
		}
		return time.Duration(float64(rtt[d]) * (0.9 + 0.2*nw.random.Float64()))
	}
}

// grouped is a node's groups as text: letter, label, how many.
func grouped(tn *testNode) (text string) {
	for _, g := range tn.Snapshot(tn.nw.now).Groups {
		text += fmt.Sprintf("%s %d ", g.Letter, len(g.Members))
	}
	return text
}

// TestEverybodyIsMeasured: also peers that are not active, at a cost that does not grow with them.
func TestEverybodyIsMeasured(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nw := newNetwork(t, 21)
	nw.bands(func(name string) int { return int(name[2]-'0') % 3 }, []time.Duration{time.Millisecond, 20 * time.Millisecond, 90 * time.Millisecond})
	nw.startServers(40)
	nw.waitFor(10*time.Second, nw.allAlive)
	nw.advance(3 * time.Minute)
	for _, a := range nw.nodes {
		for _, p := range a.Snapshot(nw.now).Peers {
			if p.Path.N < latency.Enough || p.Path.Group == "" || p.Position == 0 {
				t.Errorf("%s has of %s %d round trips, group %q, position %d", a.name, p.Name, p.Path.N, p.Path.Group, p.Position)
			}
		}
		a.sent = map[string]int{}
	}
	nw.advance(10 * time.Minute)
	for _, a := range nw.nodes {
		// 16 active ones every 45 s, one of the others every 15 s
		if got := a.sent["PingRequest"]; got > 16*14+40+MaxActive {
			t.Errorf("%s measured %d times in ten minutes", a.name, got)
		}
		s := a.Snapshot(nw.now)
		if len(s.Order) != 39 || len(s.Groups) != 3 && len(s.Groups) != 2 {
			t.Errorf("%s: %d places, groups %s", a.name, len(s.Order), grouped(a))
		}
		for _, n := range a.events {
			if n.Kind == KindRegrouped {
				t.Errorf("%s: %s", a.name, n.Detail)
			}
		}
	}
}

// TestOrder: who cannot be reached leaves it at once, and comes back by itself.
func TestOrder(t *testing.T) {
	nw := newNetwork(t, 22)
	nw.startServers(6)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(time.Minute)
	a, b := nw.nodes[1], nw.nodes[2]
	in := func() bool {
		return slices.ContainsFunc(a.Order(nw.now), func(p Place) bool { return p.ID == b.ID() })
	}
	if len(a.Order(nw.now)) != 5 || !in() {
		t.Fatalf("%d places", len(a.Order(nw.now)))
	}
	if first := a.Effects(); first.Order {
		t.Error("an order that was just made is said to have changed")
	}
	a.unreached(nw.now, b.ID())
	if e := a.Effects(); !e.Order || in() || len(a.Order(nw.now)) != 4 {
		t.Errorf("a peer that cannot be reached is still in the order, or nobody was told (%t)", e.Order)
	}
	a.flush()
	nw.advance(3 * time.Second)
	if !in() {
		t.Error("it can be reached and is not back")
	}
	nw.advance(2 * checkInterval) // by then that is told
	a.events = nil
	nw.partitioned = func(x, y *testNode) bool { return (x == a) != (y == a) && (x == b || y == b) }
	nw.advance(20 * time.Second)
	if in() {
		t.Error("a peer is in the order whose connection is cut")
	}
	nw.partitioned = func(_, _ *testNode) bool { return false }
	nw.advance(lastRetry * 3 / 2)
	if !in() {
		t.Error("the cut is healed and the peer is not back")
	}
	var told []string
	for _, n := range a.events {
		if n.Kind == KindOrder {
			told = append(told, n.Detail)
		}
	}
	if want := []string{"peers in query order: 4; removed: n02", "peers in query order: 5; added: n02"}; !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}
}
