package integration

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/base"
)

// relayedBytes returns how much the public nodes have relayed for other callers.
func (n *natNetwork) relayedBytes() (total uint64) {
	for _, relay := range n.public {
		total += relay.parts.Relays.Hub.Stats().Bytes
	}
	return total
}

// Each of an edge's two relays makes all of its calls over its own link, without waiting for the other relay.
func TestRelayCallsItsEdgeOverItsOwnLink(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 2, 1, func(n *natNetwork) {
		edge := n.edges[0]
		if err := edge.SetTags(n.t.Context(), map[string]string{"role": "db"}); err != nil {
			n.t.Fatal(err)
		}
		n.settle(2)
		before := n.relayedBytes()
		for _, relay := range n.public {
			balanced := relay.newClient("test.Echo?role=db")
			for kind, call := range map[string]func() error{
				"call":          func() error { return callEcho(relay.dialPeer(edge.name), 0) },
				"balanced call": func() error { return callEcho(balanced, 0) },
			} {
				began := time.Now() // the clock is virtual
				err := call()
				if took := time.Since(began); err != nil || took > 200*time.Millisecond {
					n.t.Errorf("%s from %s: got %v after %v, want success at once", kind, relay.name, err, took)
				}
			}
			if _, err := relay.Query(n.t.Context(), node.Query{}); err != nil {
				n.t.Errorf("query from %s: %v", relay.name, err)
			}
			_ = balanced.Close()
		}
		edge.loadSamples(1, 20, 0)
		n.waitForSamples(time.Minute, n.all(), 20)
		if got := n.relayedBytes() - before; got > 0 {
			n.t.Errorf("the relays carried %d bytes for each other, want none", got)
		}
	})
}

// A node that becomes an edge's second relay moves to its own link. It keeps to that link while pickups are slow, uses
// the other relay while they fail, and returns afterward. A stream on the first connection outlasts all of this.
func TestRelayLeavesAndTakesADetour(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 2, 0, func(n *natNetwork) {
		first, second := n.public[0], n.public[1]
		var pickupDelay atomic.Int64
		edge := n.addEdge(func(tn *testNode) {
			tn.cfg.Relay.Use = []string{first.name}
			dial, slowed := tn.dial, second.Info().Gossip
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == slowed && !base.Sleep(ctx, time.Duration(pickupDelay.Load())) {
					return nil, ctx.Err()
				}
				return dial(ctx, address)
			}
		})
		n.settle(1)
		streamEnded := second.openStream(edge)
		expectVia := func(when string, want *testNode) {
			n.t.Helper()
			err := callEcho(second.dialPeer(edge.name), 0)
			if got := second.adminSnapshot().Dials[edge.ID()].Via; err != nil || got != want.Info().Gossip {
				n.t.Fatalf("%s: got %v through %q, want success through %s", when, err, got, want.Info().Gossip)
			}
		}
		redial := func(delay time.Duration) {
			pickupDelay.Store(int64(delay))
			second.parts.Self.Member().Pool.Redial(edge.ID())
			n.advance(2 * time.Second)
		}
		expectVia("before the node is a relay", first)

		edge.cfg.Relay.Use = []string{first.name, second.name}
		edge.reload(edge.cfg)
		n.advance(7 * time.Second)
		expectVia("once it is a relay", second)

		redial(700 * time.Millisecond)
		expectVia("while pickups are slow", second)
		redial(time.Hour)
		expectVia("while pickups fail", first)
		pickupDelay.Store(0)
		n.advance(30 * time.Second)
		expectVia("once pickups work again", second)

		// The old connection is still a detour, but that is no reason to replace the new ones.
		n.advance(10 * time.Second)
		before := second.parts.Self.Member().Registry.Relayed()[edge.ID()]
		otherEnded := second.openStream(edge)
		second.parts.Self.Member().Pool.PreferDirect(n.t.Context(), edge.ID(), edge.parts.Self.MemberRecord().Paths())
		expectVia("after another check", second)
		if after := second.parts.Self.Member().Registry.Relayed()[edge.ID()]; len(after) != len(before) {
			n.t.Errorf("connections for programs: got %v, want still %v", after, before)
		}
		if len(streamEnded)+len(otherEnded) > 0 {
			n.t.Error("a stream has ended")
		}
	})
}
