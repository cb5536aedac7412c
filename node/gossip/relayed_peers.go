package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// relayExtraTime is the extra time that a relayed peer has to answer. A new connection waits for
// the peer's own address and perhaps for a failed relay, and then needs two more round trips.
const relayExtraTime = time.Second

// relaySearch is how long a new member may take to notice that it needs a relay, and to announce one.
const relaySearch = 15 * time.Second

// relayed reports whether a peer has relays, had them recently, or has lost them without becoming
// reachable. A refused or closed connection then says nothing about the peer, because the relay may have failed.
func (m *Machine) relayed(now time.Time, id pki.ID) bool {
	e := m.view.Get(id)
	if e == nil {
		return false
	}
	changed := m.peerState(id).relayed
	stillHidden := !changed.IsZero() && !e.OffersRelay // a node offers to relay again once it is reachable
	return len(e.Relays) > 0 || now.Sub(changed) < relayMemory || stillHidden
}

// mayLackRelay reports whether a peer may be running although nothing can connect to it: it has lost its
// relays, they have all failed, or it is new and may not have noticed yet that it needs one.
func (m *Machine) mayLackRelay(now time.Time, id pki.ID) bool {
	e := m.view.Get(id)
	switch {
	case e == nil:
		return false
	case len(e.Relays) > 0:
		return !slices.ContainsFunc(e.Relays, func(r view.Relay) bool { return m.liveRelay(r.Address) != nil })
	}
	newAndUnanswered := e.Direct.Answered.IsZero() && now.Sub(e.FirstSeen) < relaySearch
	return m.relayed(now, id) || newAndUnanswered
}

// relaysChanged handles a peer's new member record, given the relays in the previous one.
func (m *Machine) relaysChanged(now time.Time, e *view.Entry, before []view.Relay) {
	if len(before) == 0 && len(e.Relays) > 0 && m.otherFamily(e) {
		m.doubtReach(e.ID)
	}
	if slices.EqualFunc(before, e.Relays, func(a, b view.Relay) bool { return a.Address == b.Address }) {
		return
	}
	a := m.peerState(e.ID)
	a.relayed = now
	a.followed = false
	a.next = time.Time{}
	m.effects.Rerouted = append(m.effects.Rerouted, e.ID)
	m.distances.ContactsChanged()
	if e.Unreachable && len(e.Relays) > 0 && liveness.Monitored(e) && !m.left {
		m.sendProbe(now, e)
	}
}

// EdgeAttached records that a member has taken this node as its relay.
func (m *Machine) EdgeAttached(now time.Time, edge *view.Contact) {
	m.forgetEdge(edge.ID)
	m.relays.edges = append(m.relays.edges, edge)
	m.learn(now, edge.ID, edge)
	if !m.Whole(now) && len(m.relays.edges) <= MaxPinned/4 {
		m.Pin(now, edge)
	}
}

// EdgeDetached records that an edge's stream has ended. The edge is probed, as it may have failed.
func (m *Machine) EdgeDetached(now time.Time, id pki.ID) {
	m.forgetEdge(id)
	if e := m.view.Get(id); liveness.Monitored(e) && !m.left {
		m.sendProbe(now, e)
	}
}

func (m *Machine) forgetEdge(id pki.ID) {
	m.relays.edges = slices.DeleteFunc(m.relays.edges, func(c *view.Contact) bool { return c.ID == id })
}

// pinRelays keeps this node's relays and its first edges in its view. All edges would leave no pins for services.
func (m *Machine) pinRelays(now time.Time) {
	if now.Before(m.relays.nextPin) || m.Whole(now) {
		return
	}
	m.relays.nextPin = now.Add(PinLife / 4)
	for _, c := range append(m.WantedRelays(), m.relays.edges[:min(len(m.relays.edges), MaxPinned/4)]...) {
		m.Pin(now, c)
	}
}

// Relays returns the relays in a peer's member record.
func (m *Machine) Relays(id pki.ID) []view.Relay {
	if e := m.view.Get(id); e != nil {
		return e.Relays
	}
	return nil
}

// RelayName returns the name of the relay at an address, or the address if it is not in the view.
func (m *Machine) RelayName(address string) string {
	if relay := m.liveRelay(address); relay != nil {
		return relay.Name
	}
	return address
}

// liveRelay returns the member record of the running relay at an address, or nil if the view has none.
func (m *Machine) liveRelay(address string) *view.Contact {
	if slices.Contains(m.ownRecord.Addresses, address) {
		return m.ownRecord
	}
	for _, e := range m.view.Entries() {
		if e.OffersRelay && !e.State.Fallen() && slices.Contains(e.Addresses, address) {
			return e.Contact
		}
	}
	return nil
}
