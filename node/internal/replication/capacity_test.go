package replication

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A network that holds exactly as many samples as fit is not over capacity, although its hashes differ after each load.
func TestOnlyOtherSamplesShowMissingCapacity(t *testing.T) {
	const own, other = 1, 2
	peer := &peerState{id: pki.ID{1}}
	f := &fetcher{peers: map[pki.ID]*peerState{peer.id: peer}}
	expect := func(when string, hash uint64, want bool) {
		t.Helper()
		if got := len(f.differingPeers(own, []transfers.Candidate{{ID: pki.ID{2}}, {ID: peer.id, Hash: hash}})) > 0; got != want {
			t.Errorf("%s: got %t, want %t", when, got, want)
		}
	}
	expect("only the hashes differ", other, false)
	peer.otherSamples = true
	expect("the peer has other samples", other, true)
	expect("the peer has converged", own, false)
	expect("the hashes differ again", other, false)
}

func TestCapacityIsMissingIfTheSmallerStoreIsFull(t *testing.T) {
	for _, c := range []struct {
		name  string
		count uint64
		full  bool
		peer  transfers.Candidate
		want  bool
	}{
		{"both are full", store.MaxSamples, true, transfers.Candidate{Count: store.MaxSamples}, true},
		{"the peer is still fetching", store.MaxSamples, true, transfers.Candidate{Count: store.MaxSamples - 1}, false},
		{"this node is still fetching", 10, false, transfers.Candidate{Count: store.MaxSamples}, false},
		{"the peer has a higher capacity", 500, true, transfers.Candidate{Count: 900, Capacity: 1000}, true},
		{"the peer has a lower capacity", 900, false, transfers.Candidate{Count: 500, Capacity: 500}, true},
		{"neither is full", 200_000, false, transfers.Candidate{Count: store.MaxSamples, Capacity: store.MaxCapacity}, false},
		{"the peer has another dimension", 500, true, transfers.Candidate{Capacity: 500}, false},
	} {
		if got := smallerIsFull(c.count, c.full, c.peer); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
