package gossip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// drop removes a peer from the view, together with its state.
func (m *Machine) drop(now time.Time, id pki.ID) {
	m.view.Drop(id)
	m.forget(now, id)
}

// forget drops the state of a peer that was removed from the view.
func (m *Machine) forget(now time.Time, id pki.ID) {
	m.deactivate(id)
	m.detector.Forget(id)
	delete(m.peerStates, id)
	m.records.forgetPeer(id)
	m.reach.forgetPeer(id)
	m.aliveChanged(now)
}

// Addresses returns the ways to connect to a peer, from its member record or the address cache. See
// [view.Paths].
func (m *Machine) Addresses(id pki.ID) []string {
	if e := m.view.Get(id); e != nil {
		return e.Paths()
	}
	for _, next := range [...]*view.MemberRecord{m.walk.next, m.serverWalk.next} {
		if next != nil && next.ID == id {
			return next.Addresses
		}
	}
	if m.cache.has(id) {
		return m.cache.addresses(id)
	}
	return m.newcomerAddresses(id)
}

// Find returns the member record of the peer that a token's pin identifies.
func (m *Machine) Find(pin pki.Pin) (*view.MemberRecord, bool) {
	for _, e := range m.view.Entries() {
		if e.ID.Pin() == pin && e.State != view.Evicted {
			return e.MemberRecord, true
		}
	}
	return nil, false
}

// Hosts returns the IP addresses of the members in the view and in the address cache.
func (m *Machine) Hosts() map[netip.Addr]struct{} {
	hosts := map[netip.Addr]struct{}{}
	add := func(addresses []string) {
		for _, a := range addresses {
			if ip, ok := ipOf(a); ok {
				hosts[ip] = struct{}{}
			}
		}
	}
	for _, e := range m.view.Entries() {
		add(e.Addresses)
	}
	for _, a := range m.cache.entries {
		add(a.Addresses)
	}
	return hosts
}

// Untranslated reports whether a connection with a member runs between addresses that the two advertise, and neither
// needs a relay. No NAT or proxy is then on its path.
func (m *Machine) Untranslated(id pki.ID, local, remote netip.Addr) bool {
	isAt := func(c *view.MemberRecord, host netip.Addr) bool {
		return len(c.Relays) == 0 && slices.ContainsFunc(c.Addresses, func(address string) bool {
			ip, ok := ipOf(address)
			return ok && ip == host
		})
	}
	e := m.view.Get(id)
	return e != nil && isAt(e.MemberRecord, remote) && isAt(m.ownRecord, local)
}

// rebuildTrust replaces the data for verifying certificates. A member's minimum epoch is the highest of those in the
// view, the address cache and the certificate revocations.
func (m *Machine) rebuildTrust() {
	epochs := m.view.MinEpochs()
	for _, a := range m.cache.entries {
		if a.MinEpoch > epochs[a.ID] {
			epochs[a.ID] = a.MinEpoch
		}
	}
	m.records.certRevocations.Raise(epochs)
	m.trust = &pki.Trust{Genesis: m.cfg.Genesis, MinEpoch: epochs, Revocations: m.records.revocations.Set()}
	m.effects.Trust = true
}

// running reports whether a peer is alive or late. e may be nil.
func running(e *view.Entry) bool { return e != nil && (e.State == view.Alive || e.State == view.Late) }
