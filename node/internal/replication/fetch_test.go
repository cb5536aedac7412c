package replication

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// The fetcher's state per peer stays bounded as peers come and go, and that of an active peer is kept.
func TestPeerStateIsBounded(t *testing.T) {
	f := &fetcher{peers: map[pki.ID]*peerState{}}
	active := transfers.Candidate{ID: pki.ID{0, 1}}
	kept := f.stateOf(active)
	for i := range 200 { // each of these peers is used once, and is not among the candidates
		f.forgetPeers([]transfers.Candidate{active})
		f.stateOf(transfers.Candidate{ID: pki.ID{byte(i)}})
	}
	if n := len(f.peers); n > 3*gossip.MaxActive || f.peers[active.ID] != kept {
		t.Errorf("got state for %d peers, want at most %d, including the active one", n, 3*gossip.MaxActive)
	}
}
