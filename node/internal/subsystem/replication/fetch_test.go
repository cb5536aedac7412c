package replication

import (
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
)

// Peers come and go, and what a node remembers of how far it has asked each does not grow.
func TestQuestionsAreForgotten(t *testing.T) {
	f := &fetcher{peers: map[pki.ID]*peerState{}}
	active := transfers.Candidate{ID: pki.ID{0, 1}}
	kept := f.stateOf(active, nil)
	for i := range 200 {
		f.stateOf(transfers.Candidate{ID: pki.ID{byte(i)}}, []transfers.Candidate{active})
	}
	if n := len(f.peers); n > 3*gossip.MaxActive || f.peers[active.ID] != kept {
		t.Errorf("it remembers %d peers, or forgot an active one", n)
	}
}
