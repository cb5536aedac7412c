package replication

import (
	"testing"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
)

// A network that holds exactly as many samples as fit is not over capacity, although its hashes differ after each load.
func TestOnlyOtherSamplesShowMissingCapacity(t *testing.T) {
	const own, other = 1, 2
	peer := &peerState{id: pki.ID{1}}
	f := &fetcher{peers: map[pki.ID]*peerState{peer.id: peer}}
	expect := func(when string, hash, count uint64, want bool) {
		t.Helper()
		if got := f.fullPeerDiffers(own, []transfers.Candidate{{ID: pki.ID{2}}, {ID: peer.id, Hash: hash, Count: count}}); got != want {
			t.Errorf("%s: got %t, want %t", when, got, want)
		}
	}
	expect("only the hashes differ", other, store.MaxSamples, false)
	peer.otherSamples = true
	expect("the peer is not full", other, store.MaxSamples-1, false)
	expect("the peer is full with other samples", other, store.MaxSamples, true)
	expect("the peer has converged", own, store.MaxSamples, false)
	expect("the hashes differ again", other, store.MaxSamples, false)
}
