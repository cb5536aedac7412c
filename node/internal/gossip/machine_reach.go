package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file connects reachability to the machine.

// keepDirectPeers joins a peer that has no relays, if this node has relays and too few of its active peers have none.
func (m *Machine) keepDirectPeers(now time.Time) {
	if !m.reach.lacksDirectPeers() || m.joining() > 0 {
		return
	}
	direct := lists.Filter(m.view.Entries(), func(e *view.Entry) bool {
		return len(e.Relays) == 0 && !e.Unreachable && !m.Active(e.ID) && m.joinable(now, e, m.peerStates[e.ID])
	})
	if len(direct) > 0 {
		m.join(now, direct[m.cfg.Random.IntN(len(direct))].ID)
	}
}

// freeSlotForDirect drops a random active peer that has relays, if that makes space for e. It does so only if e has no
// relays, and this node has too few active peers without relays.
func (m *Machine) freeSlotForDirect(now time.Time, e *view.Entry) {
	if len(m.active.ids) == m.maxActive() && len(e.Relays) == 0 && !m.Active(e.ID) && m.reach.lacksDirectPeers() {
		relayed := m.reach.relayedPeers()
		m.dropLink(now, relayed[m.cfg.Random.IntN(len(relayed))])
	}
}

// Relays returns the relays in a peer's member record.
func (m *Machine) Relays(id pki.ID) []view.Relay { return m.reach.relaysOf(id) }

// calledBy records a request from a member. Calls from clients do not count, because a client on
// the same host can get past a firewall that blocks every peer.
func (m *Machine) calledBy(now time.Time, id pki.ID, req Message) {
	if e := m.view.Get(id); e != nil && e.Server() {
		m.pace.calledAt = now
		m.reach.noteInbound(now)
		m.reach.noteCall(now, id, req)
	}
}

// reroute lets calls use the relays in a peer's new member record at once, if they differ from those before.
func (m *Machine) reroute(now time.Time, e *view.Entry, before []view.Relay) {
	if !m.reach.relaysChanged(now, e, before) {
		return
	}
	m.peerState(e.ID).allowDial()
	m.effects.Rerouted = append(m.effects.Rerouted, e.ID)
	m.latencies.RecordsChanged()
	if e.Unreachable && len(e.Relays) > 0 && liveness.Monitored(e) && !m.left {
		m.sendProbe(now, e)
	}
}

// pinRelays keeps this node's relays and its first edges in its view.
func (m *Machine) pinRelays(now time.Time) {
	for _, c := range m.reach.duePins(now) {
		m.Pin(now, c)
	}
}

// EdgeAttached records that a member has taken this node as its relay.
func (m *Machine) EdgeAttached(now time.Time, edge *view.MemberRecord) {
	pin := m.reach.addEdge(edge)
	m.learn(now, edge.ID, edge)
	if pin && !m.Whole(now) {
		m.Pin(now, edge)
	}
}

// EdgeDetached records that an edge's stream has ended. The edge is probed, as it may have failed.
func (m *Machine) EdgeDetached(now time.Time, id pki.ID) {
	m.reach.removeEdge(id)
	if e := m.view.Get(id); liveness.Monitored(e) && !m.left {
		m.sendProbe(now, e)
	}
}

// Reach returns what the machine after a restart needs in [Saved].
func (m *Machine) Reach() *Reach {
	r := m.reach.current()
	r.Servers = m.ownServers()
	return r
}

// MissingRelays returns the entries of relay.use that the driver should look up beyond the view.
func (m *Machine) MissingRelays(now time.Time) []string { return m.reach.missingRelays(now) }

// RelaysPending reports whether the node has no relay, but may have one within seconds.
func (m *Machine) RelaysPending(now time.Time) bool { return m.reach.relaysPending(now) }

// RelayName returns the name of the relay at an address, or the address if it is not in the view.
func (m *Machine) RelayName(address string) string { return m.reach.relayName(address) }

// WantedRelays returns the relays to which the driver should keep a stream open. Effects.Relays
// reports a change.
func (m *Machine) WantedRelays() []*view.MemberRecord { return m.reach.wantedRelays() }

// RelayUp records that a relay has accepted this node, or that the state of its stream has changed.
func (m *Machine) RelayUp(now time.Time, id pki.ID, state RelayState) {
	m.reach.relayUp(now, id, state)
}

// RelayDown records that a stream to a relay has ended or could not be opened. If the relay is full,
// the node waits longer before it asks again.
func (m *Machine) RelayDown(now time.Time, id pki.ID, reason string, full bool) {
	m.reach.relayDown(now, id, reason, full)
}

// TokenAddresses returns the registration addresses for a token, given this node's own. Those of its
// relays come after the first.
func (m *Machine) TokenAddresses(own []string) []string { return m.reach.tokenAddresses(own) }
