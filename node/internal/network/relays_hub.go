package network

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// relayDrainPoll is how often a stopping relay checks whether its connections have closed.
const relayDrainPoll = 100 * time.Millisecond

// limitWarningEvery is the least time between two events about the same limit of a relay.
const limitWarningEvery = time.Minute

var limitWarnings = [...]string{
	relay.LimitEdges:       fmt.Sprintf("cannot relay for this peer: this node is full with %d members; add another relay", relay.MaxEdges),
	relay.LimitConnections: "refused to relay a connection to this peer: too many are open or new",
	relay.LimitRate:        gossip.ThrottledAdvice("connections to this peer", "this node"),
}

// configureHub makes the hub follow the settings, and the offer in the node's member record.
func (r *Relays) configureHub() {
	if c := r.Self.MemberRecord(); c != nil {
		r.Hub.Configure(c.OffersRelay, int64(r.Settings().Relay.Rate))
	}
}

// Service returns what the gossip service needs in order to relay. It runs in the event loop.
func (r *Relays) Service() transport.Relaying {
	return transport.Relaying{
		Hub: &r.Hub, Source: r.Self, RegisterPort: r.RegisterPort,
		Attached: func(c *view.MemberRecord) {
			r.Loop.Post(func(now time.Time, m *gossip.Machine) { m.EdgeAttached(now, c) })
		},
		Detached: func(id pki.ID) {
			r.Loop.Post(func(now time.Time, m *gossip.Machine) { m.EdgeDetached(now, id) })
		},
	}
}

// reportLimit emits a warning that the hub has reached a limit for an edge, at most once per limitWarningEvery.
func (r *Relays) reportLimit(limit relay.Limit, edge pki.ID) {
	event := gossip.Event{Kind: gossip.KindRelay, Severity: gossip.Warning, Peer: edge, Detail: limitWarnings[limit]}
	r.warned[limit].Do(func() {
		r.Loop.Offer(func(_ time.Time, m *gossip.Machine) {
			if e := m.Held(edge); e != nil {
				event.Name = e.Name
			}
			r.Events.Emit(event)
		})
	})
}

// Drain sends the node's edges elsewhere, and waits until their callers have closed the connections
// of programs, which they do once their calls have ended. It does not wait for an edge that is known
// to have no other relay, because nobody can call that edge until this node has restarted.
func (r *Relays) Drain(ctx context.Context) {
	if base.IsClosed(r.restarts) { // the edges stay, so their connections would not close
		return
	}
	r.Hub.Stop()
	for wait := r.Hub.Stats().Programs > 0; wait && base.Sleep(ctx, relayDrainPoll); {
		_ = r.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { // after a failure, the next poll tries again
			wait = slices.ContainsFunc(r.Hub.Stats().Called, func(id pki.ID) bool { return m.Held(id) == nil || r.hasOtherRelay(m, id) })
		})
	}
}

// Suspend makes the node's edges open new streams, which wait for the next program. It returns them, and how peers reach this
// node, which is nil without a network.
func (r *Relays) Suspend() (reach *gossip.Reach, edges []relay.Edge) {
	_ = r.Loop.DoWhenFree(context.Background(), func(_ time.Time, m *gossip.Machine) { // after a failure, the next program finds its paths again
		if m != nil {
			reach = m.Reach()
		}
	})
	return reach, r.Hub.Suspend()
}

// Movable returns the number of relayed connections of programs, or zero unless every edge has another relay. Drain then
// leaves no edge unreachable.
func (r *Relays) Movable(ctx context.Context) (connections int) {
	stats := r.Hub.Stats()
	_ = r.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { // without a network, there are no edges
		if !slices.ContainsFunc(stats.Edges, func(id pki.ID) bool { return !r.hasOtherRelay(m, id) }) {
			connections = stats.Programs
		}
	})
	return connections
}

// IsOnlyRelay reports whether an edge that has a session or a connection here may have no other relay.
func (r *Relays) IsOnlyRelay(ctx context.Context) (only bool) {
	edges := r.Hub.Served()
	if len(edges) == 0 {
		return false
	}
	err := r.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) {
		only = slices.ContainsFunc(edges, func(id pki.ID) bool { return !r.hasOtherRelay(m, id) })
	})
	return err != nil || only
}

func (r *Relays) hasOtherRelay(m *gossip.Machine, edge pki.ID) bool {
	return slices.ContainsFunc(m.Relays(edge), func(via view.Relay) bool { return !slices.Contains(r.Self.MemberRecord().Addresses, via.Address) })
}
