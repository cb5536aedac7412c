package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/pki"
)

// reachHost is what reachability needs from the machine.
type reachHost interface {
	host
	Whole(now time.Time) bool
	Isolated() bool
	exchangeInterval(now time.Time) time.Duration
	idleInterval(interval time.Duration) time.Duration

	publish(now time.Time) error // a member record with the current addresses and relays
	announceTo(now time.Time, id pki.ID)
	announceToActive(now time.Time)
}

// reachability is the part that finds out at which addresses peers can connect to this node, and takes
// relays if some cannot. It also tracks which peers depend on relays.
type reachability struct {
	part[reachHost]
	latencies *latency.Tracker // to find near relays and distant testers

	addresses ownAddresses
	test      reachTest
	relays    relays

	peers    peerTable[peerReach]
	requests map[*call]*trial // the requests in flight that belong to a trial
}

// peerReach holds what reachability knows about one peer.
type peerReach struct {
	linked   time.Time    // the first round after it became active; zero until then
	tested   time.Time    // when it last tested this node's addresses because it seemed unable to connect
	called   time.Time    // when it last called this node, other than to join
	relayed  time.Time    // when its relays last changed
	followed bool         // this node has checked whether those relays can call it
	crossed  crossCall    // its latest call although it has no IP version in common with this node
	relay    relayBackoff // as a relay for this node
}

func newReachability(p part[reachHost], latencies *latency.Tracker, now time.Time) *reachability {
	rc := &reachability{
		part:      p,
		latencies: latencies,
		addresses: ownAddresses{base: p.cfg.Addresses},
		test:      reachTest{started: now},
		peers:     peerTable[peerReach]{},
		requests:  map[*call]*trial{},
	}
	rc.relays.offered = rc.offersRelay()
	return rc
}

// noteLink records that a peer has become active, from when on it is expected to call.
func (rc *reachability) noteLink(id pki.ID) {
	if p := rc.peers[id]; p != nil {
		p.linked = time.Time{}
	}
}

// forgetPeer drops the state of a peer that was removed from the view.
func (rc *reachability) forgetPeer(id pki.ID) { delete(rc.peers, id) }
