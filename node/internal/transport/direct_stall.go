package transport

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// reviewDirect probes the direct connections that have fallen silent, and returns to the relay if one has stalled. It
// closes nothing, so open calls keep the limits of package patience. It returns the peers to call.
func (p *Pool) reviewDirect(now time.Time, path func(pki.ID, string) patience.Path) (call []pki.ID) {
	for c, peerHeard := range p.config.Registry.directConnections() {
		signs := direct.Signs{LastRead: time.Unix(0, c.lastRead.Load()), PeerHeard: peerHeard, RTT: c.handshake}
		known := path(c.claims.ID, "")
		signs.Outage = known.Doubted || known.Deaf
		if c.session.Probing() { // the probe may wait behind an upload
			signs.LastRead = c.lastProgress(now)
		}

		switch action := c.session.Review(now, signs); action {
		case direct.Wait:
		case direct.Probe:
			c.paced.Load().probe()
		case direct.CallPeer:
			call = append(call, c.claims.ID)
		case direct.Abandon, direct.FallBack:
			_, replaceable := p.gossipState(c.claims.ID)
			if replaceable && action == direct.FallBack {
				p.Redial(c.claims.ID) // the peer's other direct connections would stall next
			}
			if replaceable {
				c.sent.restart()
			}
		}
	}
	return call
}

// directConnections returns the connections that have left their relays, each with the time when anything last arrived
// from its peer.
func (r *Registry) directConnections() map[*connection]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	found := map[*connection]time.Time{}
	for _, conns := range r.peers {
		for _, c := range conns {
			if c.session.Direct() && c.paced.Load() != nil {
				found[c] = lastRead(conns)
			}
		}
	}
	return found
}
