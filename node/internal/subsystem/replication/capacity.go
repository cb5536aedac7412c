package replication

import (
	"time"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transfers"
)

// capacityPatience is how long two full stores must differ before the node reports a shortfall. Until then, the
// peer's count may be from before a deletion.
const capacityPatience = 10 * time.Second

// capacityHint is the remedy for a network that holds more samples than a node can store.
const capacityHint = "back up the nodes that load data, or load fewer samples"

// checkCapacity records whether the network holds more samples than fit on a node. That is evident once this node and
// a peer are both full and still hold different samples.
//
// The shortfall is not a finding, because keeping a random subset is the documented behavior, and g2g wait --for
// healthy must keep passing.
func (f *fetcher) checkCapacity(now time.Time, source dataSource, candidates []transfers.Candidate) {
	if _, isSamples := source.(sampleSource); !isSamples || !f.fullAndDifferent(candidates) {
		f.fullSince = time.Time{}
		f.overCapacity.Store(false)
		return
	}
	if f.fullSince.IsZero() {
		f.fullSince = now
	}
	if now.Sub(f.fullSince) < capacityPatience || f.overCapacity.Load() {
		return
	}
	f.overCapacity.Store(true)
	f.warn("the network holds more samples than a node can store, so some may have no replica",
		"limit", store.MaxSamples, "hint", capacityHint)
}

// fullAndDifferent reports whether this node and one of the candidates are full, and hold different samples.
func (f *fetcher) fullAndDifferent(candidates []transfers.Candidate) bool {
	samples := f.Dir.Samples()
	if !f.fullPeerDiffers(samples.Hash(), candidates) {
		return false
	}
	stat, err := samples.Stat()
	return err == nil && stat.Count == store.MaxSamples // the heartbeat reports an error
}

// fullPeerDiffers reports whether a candidate is full and holds other samples than those with the hash own. Differing
// hashes are not enough, because they also differ until every node has heard of a change and has reported that. A
// transfer must have shown other samples under the same manifests. A candidate of another dimension has a count of 0.
func (f *fetcher) fullPeerDiffers(own uint64, candidates []transfers.Candidate) (differs bool) {
	for _, c := range candidates {
		p := f.peers[c.ID]
		if p == nil {
			continue
		}
		if c.Hash == own {
			p.otherSamples = false // the nodes have converged since that transfer
		}
		if p.otherSamples && c.Count == store.MaxSamples {
			differs = true
		}
	}
	return differs
}
