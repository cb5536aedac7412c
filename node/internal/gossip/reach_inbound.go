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

// noteInbound records a call from a server-mode peer, which shows that peers can connect.
func (rc *reachability) noteInbound(now time.Time) { rc.addresses.inbound = inboundCheck{since: now} }

// checkInbound sends the next request of the test, if one is due.
func (rc *reachability) checkInbound(now time.Time) {
	check, addresses := &rc.addresses.inbound, rc.host.MemberRecord().Addresses
	expectsCalls := rc.mode() == pki.Server && len(rc.host.ActivePeers()) > 0 && len(addresses) > 0 && len(rc.relays.announced) == 0
	if check.since.IsZero() || !expectsCalls {
		*check = inboundCheck{since: now}
		return
	}
	interval := min(rc.host.exchangeInterval(now), max(rc.cfg.Interval, calmAtMost)) // the ring calls more often than that
	calledRecently := now.Sub(check.since) < max(inboundQuiet, inboundExchanges*interval)
	if check.pending != "" || now.Before(check.next) || calledRecently {
		return
	}
	check.pending = addresses[check.address%len(addresses)]
	rc.host.send(now, rc.host.ActivePeers()[check.peer%len(rc.host.ActivePeers())], ReachRequest{Address: check.pending})
}

// inboundTested records a peer's attempt to dial address. The reason is empty if it connected.
func (rc *reachability) inboundTested(now time.Time, peer pki.ID, address, reason string) {
	check := &rc.addresses.inbound
	if address != check.pending {
		return
	}

	check.pending = ""
	if reason == "" {
		*check = inboundCheck{since: now, next: now.Add(inboundRetest)}
		return
	}

	if check.address == 0 {
		check.reason = reason
	}
	check.address++
	if check.address < len(rc.host.MemberRecord().Addresses) {
		return
	}

	// The peer has failed at every address.
	check.nextPeer()
	rc.doubtReach(peer)
	check.failures++
	if check.failures >= min(inboundTesters, len(rc.host.ActivePeers())) {
		check.failed = true
		check.next = now.Add(rc.retestPause(inboundRetest))
	}
}

// nextPeer begins to ask another peer, from the first address.
func (c *inboundCheck) nextPeer() {
	c.peer++
	c.address = 0
}

// inboundUnanswered moves on to another peer when a request fails, which proves nothing about this
// node's addresses.
func (rc *reachability) inboundUnanswered(address string) {
	if c := &rc.addresses.inbound; address == c.pending {
		c.pending = ""
		c.nextPeer()
	}
}

// inboundError returns why peers cannot connect to this node, or "" if that is not established.
func (rc *reachability) inboundError() string {
	if c := rc.addresses.inbound; c.failed && len(rc.host.ActivePeers()) > 0 {
		return c.reason
	}
	return ""
}
