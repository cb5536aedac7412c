package gossip

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	// A node tests its own addresses once no peer has called it for inboundQuiet, or for
	// inboundExchanges gossip intervals if that is longer.
	inboundQuiet     = 10 * time.Second
	inboundExchanges = 8

	inboundTesters = 2                // peers that must fail to connect
	inboundRetest  = 30 * time.Second // between two complete tests
)

// An inboundCheck finds out whether peers can connect to this node. The absence of calls is not
// proof, because peers may gossip less often than this node does. The node therefore asks active
// peers, one after another, to dial each of its advertised addresses.
type inboundCheck struct {
	since    time.Time // when the node was last known to be reachable, or had no peer to ask
	next     time.Time // no request is sent before this time
	pending  string    // the address that a peer is dialing
	peer     int       // selects the active peer to ask
	address  int       // index of the next address for that peer
	failures int       // number of peers that failed at every address
	reason   string    // the error for the first address
	failed   bool      // peers cannot connect
}

// calledBy records a request from a member. Calls from clients do not count, because a client on
// the same host can get past a firewall that blocks every peer.
func (m *Machine) calledBy(now time.Time, id pki.ID, req Message) {
	if e := m.view.Get(id); e != nil && e.Server() {
		m.pace.calledAt = now
		m.addresses.inbound = inboundCheck{since: now}
		m.noteCall(now, id, req)
	}
}

// checkInbound sends the next request of the test, if one is due.
func (m *Machine) checkInbound(now time.Time) {
	c, addresses := &m.addresses.inbound, m.ownRecord.Addresses
	expectsCalls := m.mode() == pki.Server && len(m.active.ids) > 0 && len(addresses) > 0 && len(m.relays.announced) == 0
	if c.since.IsZero() || !expectsCalls {
		*c = inboundCheck{since: now}
		return
	}
	calledRecently := now.Sub(c.since) < max(inboundQuiet, inboundExchanges*m.exchangeInterval(now))
	if c.pending != "" || now.Before(c.next) || calledRecently {
		return
	}
	c.pending = addresses[c.address%len(addresses)]
	m.send(now, m.active.ids[c.peer%len(m.active.ids)], ReachRequest{Address: c.pending})
}

// inboundTested records a peer's attempt to dial address. The reason is empty if it connected.
func (m *Machine) inboundTested(now time.Time, peer pki.ID, address, reason string) {
	c := &m.addresses.inbound
	if address != c.pending {
		return
	}
	c.pending = ""
	if reason == "" {
		*c = inboundCheck{since: now, next: now.Add(inboundRetest)}
		return
	}
	if c.address == 0 {
		c.reason = reason
	}
	c.address++
	if c.address < len(m.ownRecord.Addresses) {
		return
	}
	// The peer has failed at every address.
	c.nextPeer()
	m.doubtReach(peer)
	c.failures++
	if c.failures >= min(inboundTesters, len(m.active.ids)) {
		c.failed = true
		c.next = now.Add(inboundRetest)
	}
}

// nextPeer begins to ask another peer, from the first address.
func (c *inboundCheck) nextPeer() {
	c.peer++
	c.address = 0
}

// inboundUnanswered moves on to another peer when a request fails, which proves nothing about this
// node's addresses.
func (m *Machine) inboundUnanswered(address string) {
	if c := &m.addresses.inbound; address == c.pending {
		c.pending = ""
		c.nextPeer()
	}
}

// inboundError returns why peers cannot connect to this node, or "" if that is not established.
func (m *Machine) inboundError() string {
	if c := m.addresses.inbound; c.failed && len(m.active.ids) > 0 {
		return c.reason
	}
	return ""
}
