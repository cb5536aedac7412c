package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A crossCall is a call from a peer that advertises no IP version in common with this node, as a peer behind NAT64
// does. While this node cannot ask that peer to dial it, such a call is the only evidence that the peer can.
type crossCall struct {
	at        time.Time
	addresses []string // the peer's at the time; on another network, it may have no gateway
}

// noteCrossCall records a peer's call if it is a crossCall. A call may have come through a relay, so it counts only
// while this node has none.
func (rc *reachability) noteCrossCall(now time.Time, peer pki.ID) {
	e := rc.view.Get(peer)
	if e == nil || len(rc.relays.announced) > 0 || !rc.otherFamily(e) {
		return
	}
	presumedCutOff := e.Unreachable && rc.test.failed != nil && !rc.callsAcross(now, e)
	if presumedCutOff {
		rc.doubtReach(peer) // the next test corrects the verdict
	}
	rc.peers.of(peer).crossed = crossCall{at: now, addresses: e.Addresses}
}

// callsAcross reports whether a peer's latest crossCall still counts. It lasts as long as a successful test.
func (rc *reachability) callsAcross(now time.Time, e *view.Entry) bool {
	call := rc.peers.of(e.ID).crossed
	return now.Sub(call.at) < reachEvery && slices.Equal(call.addresses, e.Addresses)
}
