package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/linked"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// Picture serves the g2g command and package monitor. It returns a snapshot of the node's state.
// Programs use [Node.Info] and [Node.Peers].
func (n *Node) Picture(ctx context.Context) (admin.Picture, error) {
	p := admin.Picture{
		ID: n.ID(), Name: n.cfg.Load().Name, Version: n.opt.Version, Release: Version, Started: n.started, Now: time.Now(), AdminAddress: n.Info().Admin,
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
		return p, nil
	}
	if err != nil {
		return admin.Picture{}, fmt.Errorf("read node state: %w", err)
	}
	p.Genesis = m.Genesis
	p.Chain = m.Chain()
	p.GossipAddress = m.GossipAddress
	p.RegisterAddress = m.RegisterAddress
	s, err := n.self.Snapshot(ctx)
	if err != nil {
		return admin.Picture{}, fmt.Errorf("read node state: %w", err)
	}
	p.Gossip = &s
	p.Leaf = n.self.Leaf().Claims
	p.Leaves = map[pki.ID]pki.LeafClaims{}
	n.relays.Describe(m, &p)
	for _, peer := range s.Peers {
		if leaf, ok := m.Registry.Leaf(peer.ID); ok {
			p.Leaves[peer.ID] = leaf
		}
	}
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
	t := m.Registry.Traffic()
	out = append(out,
		admin.Counter{Name: "contacts_verified", Value: verified.Contacts},
		admin.Counter{Name: "contacts_known", Value: verified.Known},
		admin.Counter{Name: "chains_verified", Value: verified.Chains},
		admin.Counter{Name: "handshakes_dialled", Value: t.Dialled},
		admin.Counter{Name: "handshakes_accepted", Value: t.Accepted},
		admin.Counter{Name: "handshakes_failed", Value: t.Failed},
	)
	out = append(out, flowCounters("handshake", t.Handshake)...)
	out = append(out, flowCounters("socket", t.Socket)...)
	for _, m := range t.Methods {
		out = append(out, callCounters("asked", m.Method, m.Asked)...)
		out = append(out, callCounters("answered", m.Method, m.Answered)...)
	}
	return out
}

func flowCounters(what string, f transport.Flow) []admin.Counter {
	return []admin.Counter{
		{Name: what + "_reads", Value: f.Reads},
		{Name: what + "_read_bytes", Value: f.Read},
		{Name: what + "_writes", Value: f.Writes},
		{Name: what + "_written_bytes", Value: f.Written},
	}
}

func callCounters(what, method string, c transport.Calls) []admin.Counter {
	return []admin.Counter{
		{Name: what, Method: method, Value: c.Count},
		{Name: what + "_sent_bytes", Method: method, Value: c.Sent},
		{Name: what + "_received_bytes", Method: method, Value: c.Received},
	}
}
