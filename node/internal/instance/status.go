package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// Snapshot returns a snapshot of the node's state.
func (n *Instance) Snapshot(ctx context.Context) (core.Snapshot, error) {
	p := core.Snapshot{
		ID: n.Self.ID(), Name: n.Settings().Name, Version: n.opt.Version, Release: n.opt.Release, Started: n.started, Now: time.Now(), AdminAddress: n.AdminPath(),
		Leaving: n.Life.StopRequested.Reached(), Tags: n.Tags.List(),
	}

	n.Replicator.Describe(&p)
	n.Heartbeat.Describe(&p)
	n.Services.Describe(&p)
	p.DiskDelay = n.Loop.DiskDelay(p.Now)
	if err := n.Loop.DiskErr(); err != nil {
		p.DiskError = err.Error()
	}

	m, err := n.Self.Require()
	if errors.Is(err, core.ErrNoNetwork) {
		return p, nil // a node that has not joined has no gossip state to add
	}
	if err != nil {
		return core.Snapshot{}, fmt.Errorf("read node state: %w", err)
	}

	p.Genesis = m.Genesis
	p.Chain = m.Chain()
	p.GossipAddress = m.GossipAddress
	p.RegisterAddress = m.RegisterAddress

	s, err := n.Self.Snapshot(ctx)
	if err != nil {
		return core.Snapshot{}, fmt.Errorf("read node state: %w", err)
	}

	p.Gossip = &s
	p.Certificate = n.Self.Certificate().Claims
	p.Certificates = map[pki.ID]pki.CertificateClaims{}
	n.Dialer.Describe(&p)
	n.Relays.Describe(m, &p)
	for _, peer := range s.Peers {
		if cert, ok := m.Registry.Certificate(peer.ID); ok {
			p.Certificates[peer.ID] = cert
		}
	}
	return p, nil
}

// Turn returns a counter that increases whenever the node's state may have changed. It is cheap.
func (n *Instance) Turn() uint64 { return n.Loop.Counts().Turns }

// MarkMonitored records that the program serves the node's metrics.
func (n *Instance) MarkMonitored() { n.monitored.Store(true) }

// warnUnlessMonitored warns if Config.Monitor.Listen is set, but nothing serves the metrics once the node has settled. It
// waits, because a program can create its handler only after the node has started.
func (n *Instance) warnUnlessMonitored() {
	address := n.Settings().Monitor.Listen
	if address == "" {
		return
	}

	select {
	case <-n.Life.Settled:
	case <-n.Life.Stopping:
		return
	}
	if !n.monitored.Load() {
		n.opt.alerts.Warn("ignoring Config.Monitor.Listen; serve monitor.Handler from package node/monitor on that address", "address", address)
	}
}

// Counters returns cumulative counts of the node's activity, such as events, handshakes and bytes sent, in a stable order.
func (n *Instance) Counters() []admin.Counter {
	work := n.Loop.Counts()
	out := []admin.Counter{
		{Name: "loop_timers", Value: work.Timers},
		{Name: "loop_jobs", Value: work.Jobs},
		{Name: "saves", Value: work.Saves},
	}
	for _, kind := range gossip.Kinds() {
		out = append(out, admin.Counter{Name: admin.EventCounter + string(kind), Value: n.Events.Count(kind)})
	}

	m := n.Self.Member()
	if m == nil {
		return out
	}

	verified := m.Gate.Counts()
	traffic := m.Registry.Traffic()
	out = append(out,
		admin.Counter{Name: "contacts_verified", Value: verified.MemberRecords},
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
