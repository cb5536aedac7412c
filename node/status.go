package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/linked"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// Picture serves the g2g command and package monitor. It returns a snapshot of the node's state.
// Programs use [Node.Info] and [Node.Peers].
func (n *Node) Picture(ctx context.Context) (Picture, error) {
	p := Picture{
		ID: n.ID(), Name: n.cfg.Load().Name, Version: n.opt.Version, Release: ownRelease(), Started: n.started, Now: time.Now(), AdminAddress: n.Info().Admin,
		Leaving: n.life.StopRequested.Reached(), Tags: n.tags.List(),
	}

	n.replicator.Describe(&p)
	n.heartbeat.Describe(&p)
	n.services.Describe(&p)
	p.DiskDelay = n.loop.DiskDelay(p.Now)
	if err := n.loop.DiskErr(); err != nil {
		p.DiskError = err.Error()
	}

	m, err := n.self.Require()
	if errors.Is(err, ErrNoNetwork) {
		return p, nil // a node that has not joined has no gossip state to add
	}
	if err != nil {
		return Picture{}, fmt.Errorf("read node state: %w", err)
	}

	p.Genesis = m.Genesis
	p.Chain = m.Chain()
	p.GossipAddress = m.GossipAddress
	p.RegisterAddress = m.RegisterAddress

	s, err := n.self.Snapshot(ctx)
	if err != nil {
		return Picture{}, fmt.Errorf("read node state: %w", err)
	}

	p.Gossip = &s
	p.Leaf = n.self.Leaf().Claims
	p.Leaves = map[pki.ID]pki.LeafClaims{}
	n.dialer.Describe(&p)
	n.relays.Describe(m, &p)
	for _, peer := range s.Peers {
		if leaf, ok := m.Registry.Leaf(peer.ID); ok {
			p.Leaves[peer.ID] = leaf
		}
	}

	// Package monitor sets this value to have the backends of the routes tested now.
	if ctx.Value(linked.ConfirmBackends{}) != nil {
		p.Routes = n.services.ConfirmBackends(ctx)
	}
	return p, nil
}

// Counters serves the g2g command and package monitor. It returns cumulative counts of the node's
// activity, such as events, handshakes and bytes sent, in a stable order.
func (n *Node) Counters() []admin.Counter {
	work := n.loop.Counts()
	out := []admin.Counter{
		{Name: "loop_timers", Value: work.Timers},
		{Name: "loop_jobs", Value: work.Jobs},
		{Name: "saves", Value: work.Saves},
	}
	for _, kind := range gossip.Kinds() {
		out = append(out, admin.Counter{Name: admin.EventCounter + string(kind), Value: n.events.Count(kind)})
	}

	m := n.self.Member()
	if m == nil {
		return out
	}

	verified := m.Gate.Counts()
	traffic := m.Registry.Traffic()
	out = append(out,
		admin.Counter{Name: "contacts_verified", Value: verified.Contacts},
		admin.Counter{Name: "contacts_known", Value: verified.Known},
		admin.Counter{Name: "chains_verified", Value: verified.Chains},
		admin.Counter{Name: "connections_resumed", Value: traffic.Resumed},
		admin.Counter{Name: "handshakes_dialled", Value: traffic.Dialled},
		admin.Counter{Name: "handshakes_accepted", Value: traffic.Accepted},
		admin.Counter{Name: "handshakes_failed", Value: traffic.Failed},
	)

	out = append(out, flowCounters("handshake", traffic.Handshake)...)
	out = append(out, flowCounters("socket", traffic.Socket)...)
	for _, method := range traffic.Methods {
		out = append(out, callCounters("asked", method.Method, method.Asked)...)
		out = append(out, callCounters("answered", method.Method, method.Answered)...)
	}
	return out
}

// flowCounters returns the read and write counters of f, with names that start with prefix.
func flowCounters(prefix string, f transport.Flow) []admin.Counter {
	return []admin.Counter{
		{Name: prefix + "_reads", Value: f.Reads},
		{Name: prefix + "_read_bytes", Value: f.Read},
		{Name: prefix + "_writes", Value: f.Writes},
		{Name: prefix + "_written_bytes", Value: f.Written},
	}
}

// callCounters returns the call and byte counters of one gRPC method, with names that start with prefix.
func callCounters(prefix, method string, c transport.Calls) []admin.Counter {
	return []admin.Counter{
		{Name: prefix, Method: method, Value: c.Count},
		{Name: prefix + "_sent_bytes", Method: method, Value: c.Sent},
		{Name: prefix + "_received_bytes", Method: method, Value: c.Received},
	}
}
