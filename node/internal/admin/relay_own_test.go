package admin

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A relay's rate limit does not apply to its own calls, even while it throttles other callers of the same edge.
func TestOwnLinkIsNotThrottled(t *testing.T) {
	const own, other = "192.0.2.1:7401", "192.0.2.2:7401"
	var edge gossip.Peer
	relays := []view.Relay{{Address: other, Throttled: true}, {Address: own, Throttled: true}}
	edge.MemberRecord = &view.MemberRecord{ID: pki.ID{2}, Relays: relays}
	for via, want := range map[string]bool{own: false, other: true} {
		p := core.Snapshot{
			Gossip: &gossip.Snapshot{MemberRecord: &view.MemberRecord{Addresses: []string{own}, OffersRelay: true}},
			Dials:  map[pki.ID]core.Dials{edge.ID: {Via: via}},
		}
		p.ID = pki.ID{1}
		if got := peerOf(p, edge, newRelayIndex(p)).GetVia().GetThrottled(); got != want {
			t.Errorf("throttled through %s: got %t, want %t", via, got, want)
		}
	}
}
